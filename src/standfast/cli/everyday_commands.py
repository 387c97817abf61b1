"""The list of commands with which `crm --help` and `standfast --help` begin."""

EVERYDAY_COMMANDS = """\
Everyday commands:
  crm cluster init --vip ADDRESS    create a cluster with a failover IP
  crm cluster join <<< TOKEN        add this host; crm cluster invite makes a token
  crm script run service unit=NAME  put a systemd service behind the failover IP
  crm status                        show what runs where
  crm doctor                        show what is wrong, and how to fix it
  crm resource move RESOURCE NODE   move a resource; crm resource clear unpins it
  crm node standby NODE             empty a node; crm node online takes it back
  crm configure show                print the configuration
  crm drill                         test a failover
  crm help                          list all commands
"""
