"""The commands of `crm database`: setting up a replicated database, copying its data to a host, and moving its primary."""
