"""Tests the commands that `standfast migrate` uses to install packages. tests/packages runs them with the real apt-get."""

from standfast.tools.migrate.apt_commands import install_command

HEALTHY = "ii  bash\nrc  pacemaker\n"


def test_install_command_removes_no_package_if_none_is_broken() -> None:
    command = install_command(["/root/a b.deb"], HEALTHY)
    assert command.endswith("Timeout=600 '/root/a b.deb'")
    assert "--remove" not in command


def test_half_unpacked_standfast_is_removed_before_apt_get_runs() -> None:
    command = install_command(["pacemaker"], f"{HEALTHY}iHR standfast\niU  standfast-engine\n")
    assert command.startswith("dpkg --remove --force-remove-reinstreq --force-depends standfast; ")
    assert command.endswith(" --fix-broken pacemaker")


def test_half_unpacked_debian_package_is_reinstalled_and_not_removed() -> None:
    command = install_command(["corosync"], f"{HEALTHY}iHR libc6\niHR corosync\n")
    assert " --no-remove --reinstall libc6 corosync; " in command
    assert "--remove" not in command
