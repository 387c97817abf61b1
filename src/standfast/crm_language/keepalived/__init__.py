"""Translates keepalived.conf(5) into crm's language, for `standfast import`.

    syntax.py         one host's text -> statements (with repetitions.py)
    settings.py       statements -> what keepalived makes of them (with keywords.py, trackers.py and addresses.py)
    services.py       the settings of all hosts -> the sets of addresses that move together
    translation.py    services -> crm statements (with scores.py)
    replacement.py    those statements and the cluster's configuration -> the commits that replace an earlier import

The rule is that for the same hosts and faults, the same host holds an address, and the same scripts run as the same user. Every
step reports what departs from it: an error for something that is lost, a warning for something that the user must look at, and a
notice for a difference on purpose.
"""
