"""An Ansible module that runs `crm configure apply`. Unlike the command module, it supports --check and --diff."""

import difflib
import json

from ansible.module_utils.basic import AnsibleModule

EXIT_WOULD_CHANGE = 2
SOURCE = "ansible"
"""The name under which the cluster records what this role has declared."""
ARGUMENTS = {
    "text": {"type": "str", "required": True, "no_log": True},
    "vip": {"type": "str"},
    "exclusive": {"type": "bool", "default": False},
    "allow_deletions": {"type": "bool", "default": False},
    "force": {"type": "bool", "default": False},
    "variable_names": {"type": "list", "elements": "str", "default": []},
}
DECLARING_VARIABLES = (
    "standfast_configuration",
    "standfast_vip",
    "standfast_exclusive",
    "standfast_allow_deletions",
    "standfast_force",
)
TYPO_SIMILARITY_MIN = 0.92


def main():
    module = AnsibleModule(ARGUMENTS, supports_check_mode=True)
    report_misspelt_variables(module)
    lines = [line.strip() for line in module.params["text"].lstrip("\ufeff").splitlines()]
    if not module.params["force"] and all(line.startswith("#") for line in lines if line):
        module.exit_json(changed=False, msg="standfast_configuration has no statement, so the cluster is left alone")
    usage = module.run_command(["crm", "configure", "help", "apply"])[1]
    apply_text(module, knows_yes="--yes" in usage)


def report_misspelt_variables(module):
    """Warn about a name that resembles one of the role's. It may be the playbook's own, so fail only if it could cost objects."""
    for name in sorted(set(module.params["variable_names"]).difference(DECLARING_VARIABLES)):
        for meant in difflib.get_close_matches(name.lower(), DECLARING_VARIABLES, n=1, cutoff=TYPO_SIMILARITY_MIN):
            message = f"the role does not know the variable {name} (did you mean {meant}?)"
            if any(module.params[each] for each in ("exclusive", "allow_deletions", "force")):
                module.fail_json(msg=f"nothing was changed: {message}")
            module.warn(message)


def apply_text(module, *, knows_yes):
    """Apply the text. The role never upgrades a member, and a release that lacks --yes would delete without being allowed to."""
    words = [f"--source={SOURCE}", *(f"--{name}" for name in ("exclusive", "force") if module.params[name])]
    if module.params["allow_deletions"] and knows_yes:
        words.append("--yes")
    if module.params["vip"] is not None:
        words.append("--vip=" + module.params["vip"].strip(" \t\r\n\"'"))

    def run(*command):
        return json.loads(run_crm(module, ["-o", "json", *command, *words, "-"], module.params["text"]))

    if not (knows_yes or module.check_mode or module.params["allow_deletions"]):
        preview = run("configure", "apply", "--check")
        if any(each["before"] and not each["after"] for each in preview["objects"]):
            module.fail_json(
                msg="nothing was changed: to delete objects, set standfast_allow_deletions=true", plan=preview["plan"]
            )
    result = run("configure", "apply", "--check") if module.check_mode else run("--wait", "configure", "apply")
    # crm has masked the secrets in these statements.
    diff = {side: "".join(f"{each[side]}\n" for each in result["objects"] if each[side]) for side in ("before", "after")}
    plan = {"prepared": "\n".join(result["plan"])}
    module.exit_json(changed=result["changed"], plan=result["plan"], diff=[diff, plan])


def run_crm(module, words, text=None):
    """Return the output of crm. Pass its warnings on, and fail the task with its errors."""
    data = None if text is None else f"{text}\n"
    code, out, err = module.run_command(["crm", *words], data=data, expand_user_and_vars=False)
    err = err.replace("stdin:", "standfast_configuration:").replace("add --force", "set standfast_force=true")
    err = err.replace("add --yes", "set standfast_allow_deletions=true")
    if code not in (0, EXIT_WOULD_CHANGE):
        module.fail_json(msg=err.strip() or f"crm ended with {code}", rc=code)
    for line in err.splitlines():
        if line.startswith(("WARNING: ", "INFO: left alone")):
            module.warn(line.partition(" ")[2])
    return out


if __name__ == "__main__":
    main()
