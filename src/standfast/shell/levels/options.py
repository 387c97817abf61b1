"""`crm options` shows and sets the user's preferences, which persist between runs of the shell."""

from __future__ import annotations

from standfast.base.report import Refused, error
from standfast.shell.command_table import Arity, Command, CommandCall, Level, command, usage_error
from standfast.shell.preferences import CRMSH_ONLY_SETTINGS, PREFERENCES, Preferences, user_preferences_path


class OptionsLevel(Level):
    """The `options` level. As in crmsh, each preference is also a command, such as `options wait yes`."""

    name = "options"

    @command("show [all|NAME|SECTION]", "show the preferences, or one of them", "list", completes=("preference",))
    def do_show(self, call: CommandCall) -> bool:
        """Print the preferences as `NAME "VALUE"` lines, optionally for one SECTION.

        If the user names a single preference, print only its value.
        """
        preferences = Preferences()
        sections = {place.section for place in PREFERENCES.values()}
        many = [name for name, place in PREFERENCES.items() if set(call.words) <= {"all", place.section}]
        if not call.words or call.words[0] in ("all", *sections):
            for name in many:
                self.output.write(f'{name} "{preferences.get(name)}"')
            return True
        for name in [_preference_name(word) for word in call.words]:
            self.output.write(preferences.get(name))
        return True

    @command(
        "set NAME VALUE",
        "choose a value, for this run and later ones",
        completes=("preference", "preference_value"),
        takes=Arity(2, 2),
    )
    def do_set(self, call: CommandCall) -> bool:
        """Set and save a preference, as in `set wait yes` or crmsh's longer form `set core.wait yes`."""
        section, _, key = call.words[0].partition(".")
        if key in CRMSH_ONLY_SETTINGS.get(section, ()):
            Preferences().save_without_validation(section, key, call.words[1])
            self.output.info(f"{call.words[0]} is kept for crmsh; this shell does nothing with it")
            return True
        name, value = _preference_name(call.words[0]), call.words[1]
        preferences = Preferences()
        preferences.set(name, value)
        if not PREFERENCES[name].effect:
            self.output.info(f"{name} is kept for crmsh; this shell does nothing with it")
        self.session.reread_preferences()
        self.session.options.waits = preferences.is_enabled("wait")
        self.session.options.is_forced = preferences.is_enabled("force")
        return True

    @command("save", "save the preferences (set already does)")
    def do_save(self, _call: CommandCall) -> bool:
        """Print where the preferences are stored. `set` already saves them; this command exists for compatibility with crmsh."""
        self.output.info(f"the preferences are in {user_preferences_path()}")
        return True

    @command("reset", "reset your preferences", destructive=True)
    def do_reset(self, _call: CommandCall) -> bool:
        """Delete the user's preferences file, so that the system-wide settings apply again."""
        Preferences().reset()
        self.session.reread_preferences()
        return True

    def do_one(self, call: CommandCall) -> bool:
        words = call.words or (("",) if call.name == "user" else ())
        if len(words) != 1:
            raise usage_error(f"{call.name} VALUE")
        return self.do_set(CommandCall("set", (call.name, *words)))


def _preference_name(word: str) -> str:
    """Return the canonical name of a preference written as `check-mode`, `check_mode` or `core.check_mode`.

    Raise Refused if there is no such preference.
    """
    plain = word.replace("_", "-")
    for name, place in PREFERENCES.items():
        if plain == name or word == f"{place.section}.{place.key}":
            return name
    raise Refused(error("shell.preference", f"there is no preference {word!r}", "", ", ".join(PREFERENCES)))


_ONLY_BY_SET = ("force", "obscure-pattern", "has-ra-advised-op", "has-fa-advised-op", "complete-clones")
"""The preferences that are no commands of their own, as in crmsh."""

OptionsLevel.table |= {
    name: Command(name, f"{name} VALUE", place.effect or "kept for crmsh", completes=("preference_value",), method="do_one")
    for name, place in PREFERENCES.items()
    if name not in _ONLY_BY_SET
}
