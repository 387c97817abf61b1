# The role never upgrades, starts, restarts or removes a node that is already a member.
- name: Install the packages
  ansible.builtin.import_tasks: install.yml

- name: Create the cluster and add the new hosts
  ansible.builtin.import_tasks: members.yml

- name: Apply the configuration
  ansible.builtin.import_tasks: configure.yml
