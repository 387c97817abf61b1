#!/bin/sh
# An agent that notes each call of it with all that it can see of its caller, and then does as it was told.
#
# /run/noting/calls.RESOURCE: the calls. /run/noting/orders.RESOURCE.OPERATION, if there: "EXIT_CODE SECONDS TIMES COMMAND...", the next
# TIMES calls run COMMAND, take SECONDS and end with EXIT_CODE ("-": the usual one). /run/noting/state.RESOURCE: what runs.
# If /run/noting/timeline exists, the agent notes only when each call begins and ends, in that file.
dir=/run/noting
name=$OCF_RESOURCE_INSTANCE
operation=$1
[ "$operation" = notify ] && operation=$OCF_RESKEY_CRM_meta_notify_type-notify-$OCF_RESKEY_CRM_meta_notify_operation

case $1 in
meta-data)
  cat <<X
<?xml version="1.0"?>
<resource-agent name="Stateful" version="1.0">
<version>1.1</version>
<longdesc lang="en">Notes its calls</longdesc>
<shortdesc lang="en">Notes its calls</shortdesc>
<parameters>
<parameter name="fixed" reloadable="0"><content type="string" default="a"/></parameter>
<parameter name="fluid" reloadable="1"><content type="string" default="a"/></parameter>
</parameters>
<actions>
<action name="start" timeout="20s"/><action name="stop" timeout="20s"/><action name="monitor" timeout="20s" interval="10s" depth="0"/>
<action name="promote" timeout="20s"/><action name="demote" timeout="20s"/><action name="notify" timeout="20s"/>
<action name="migrate_to" timeout="20s"/><action name="migrate_from" timeout="20s"/><action name="reload-agent" timeout="20s"/>
<action name="meta-data" timeout="5s"/>
</actions>
</resource-agent>
X
  exit 0 ;;
esac

note_time() { echo "$(date +%s.%N) $host $$ $name $operation $1" >> "$dir/timeline"; }
if [ -e "$dir/timeline" ] && [ "$1" != validate-all ]; then
  read -r host < /proc/sys/kernel/hostname
  note_time -
  trap 'note_time $?' EXIT
  trap 'exit 1' TERM
fi

[ -e "$dir/timeline" ] || {
  echo "= $operation"
  tr '\0' '\n' < /proc/$$/environ | LC_ALL=C sort
  echo ".folder=$(readlink /proc/$$/cwd)"
  echo ".umask=$(umask)"
  echo ".input=$(readlink /proc/$$/fd/0)"
  echo ".user=$(id -u) $(id -g) $(id -G)"
  echo ".priority=$(nice) $(cat /proc/$$/oom_score_adj)"
  read -r pid _ _ _ group session _ < /proc/$$/stat
  echo ".leads=$([ "$pid" = "$group" ] && printf 'group ')$([ "$pid" = "$session" ] && printf session)"
  while read -r key value; do # by the shell itself: it blocks signals while it starts another process
    case $key in SigBlk: | SigIgn:) echo ".${key%:}=$value" ;; esac
  done < /proc/$$/status
  echo ".files=$(ulimit -n)"
} >> "$dir/calls.$name"

state=stopped
[ -e "$dir/state.$name" ] && read -r state < "$dir/state.$name"

code=-
orders=$dir/orders.$name.$operation
if [ -e "$orders" ]; then
  read -r code seconds times command < "$orders"
  if [ "$times" -gt 1 ]; then echo "$code $seconds $((times - 1)) $command" > "$orders"; else rm -f "$orders"; fi
  [ -z "$command" ] || sh -c "$command" >> "$dir/commands" 2>&1
  sleep "$seconds"
fi
if [ "$code" != - ]; then exit "$code"; fi

case $1 in
start | migrate_from | demote) echo started > "$dir/state.$name" ;;
promote) echo promoted > "$dir/state.$name" ;;
stop | migrate_to) rm -f "$dir/state.$name" ;;
monitor) case $state in promoted) exit 8 ;; started) exit 0 ;; *) exit 7 ;; esac ;;
esac
exit 0
