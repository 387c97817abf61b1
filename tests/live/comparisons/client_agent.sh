# client_agent.sh CLASS:PROVIDER:TYPE ATTRIBUTE [NAME=VALUE...]
# Configures a resource of an agent that sets an attribute of its node by the tools, waits for the attribute, and removes all again.
agent=$1 attribute=$2
shift 2
provider=${agent#*:}
provider=${provider%:*}
type=${agent##*:}
id=try-$type
pairs=
for pair in "$@"; do
  pairs="$pairs<nvpair id='$id-${pair%%=*}' name='${pair%%=*}' value='${pair#*=}'/>"
done
body="<primitive id='$id' class='ocf' provider='$provider' type='$type'>
  <instance_attributes id='$id-params'>$pairs</instance_attributes>
  <operations><op id='$id-monitor' name='monitor' interval='5s' timeout='20s'/></operations>
</primitive>"
if [ "$type" = Stateful ]; then
  meta="<meta_attributes id='$id-meta'><nvpair id='$id-promotable' name='promotable' value='true'/></meta_attributes>"
  body="<clone id='$id-clone'>$meta$body</clone>"
fi
cibadmin --create --scope resources --xml-text "$body" || exit
found=1
for _ in $(seq 40); do
  attrd_updater --query --all --name "$attribute" 2>/dev/null | grep value= && found=0 && break
  sleep 1
done
crm_resource --resource "$id" --meta --set-parameter target-role --parameter-value Stopped >/dev/null 2>&1
crm_resource --wait --timeout=30 >/dev/null 2>&1
cibadmin --delete --xml-text "<clone id='$id-clone'/>" 2>/dev/null
cibadmin --delete --xml-text "<primitive id='$id'/>" 2>/dev/null
exit $found
