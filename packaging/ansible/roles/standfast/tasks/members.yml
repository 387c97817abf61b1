- name: Look for the traces of a cluster
  ansible.builtin.stat:
    path: "{{ item }}"
    get_checksum: false
  loop:
    - /etc/corosync/authkey
    - /var/lib/standfast/journal
    - /var/lib/standfast/setup-unfinished # `crm cluster init` or `join` was interrupted, and has to be run again
  register: standfast_traces

- name: Ask whether the cluster is running here
  ansible.builtin.command: crm_node --list
  register: standfast_nodes
  changed_when: false
  failed_when: false
  check_mode: false

- name: Tell members from new hosts
  ansible.builtin.set_fact:
    standfast_state: "{{ 'new' if found[2] or not (found[0] or found[1]) else 'running' if standfast_nodes.rc == 0 else 'stopped' }}"
  vars:
    found: "{{ standfast_traces.results | map(attribute='stat.exists') | list }}"

- name: Sort the hosts
  ansible.builtin.set_fact:
    standfast_new: "{{ seen | selectattr('standfast_state', 'eq', 'new') | map(attribute='inventory_hostname') | list }}"
    standfast_running: "{{ seen | selectattr('standfast_state', 'eq', 'running') | map(attribute='inventory_hostname') | list }}"
  vars:
    seen: "{{ groups[standfast_group] | select('in', ansible_play_batch) | map('extract', hostvars) | list }}"

# A host that this run cannot see may be a member. A second cluster beside it would claim the same failover IP.
- name: Check that there is a cluster to join, or that there is none anywhere
  ansible.builtin.assert:
    that: standfast_running | length > 0 or standfast_new == groups[standfast_group]
    fail_msg: >-
      No running member was found, and {{ groups[standfast_group] | difference(standfast_new) | join(', ') }} may belong to a cluster.
      Run the playbook on all hosts at once (no --limit, no serial). If the cluster is stopped, start it first: crm cluster start
    quiet: true
  when: standfast_state == 'new'

- name: Choose the member that acts for the cluster
  ansible.builtin.set_fact:
    standfast_member: "{{ (standfast_running + groups[standfast_group]) | first }}"

- name: Create the cluster
  ansible.builtin.command:
    argv: >-
      {{ ['crm', 'cluster', 'init', '--yes', '--name', standfast_cluster_name]
         + (['--vip', standfast_vip | trim] if standfast_vip else [])
         + ['--interface'] | product(standfast_interfaces) | flatten }}
  when: standfast_state == 'new' and inventory_hostname == standfast_member
  register: standfast_created
  changed_when: true
  failed_when: false
  no_log: true # it prints a token

- name: Report why the cluster was not created
  ansible.builtin.fail:
    msg: "{{ standfast_created.stderr }}"
  when: standfast_created.rc | default(0) != 0
  any_errors_fatal: true

- name: Add the new hosts
  when: standfast_state == 'new' and inventory_hostname != standfast_member
  block:
    - name: Get a token from a member
      ansible.builtin.command: crm -o json cluster invite --ttl 10m
      delegate_to: "{{ standfast_member }}"
      throttle: 1
      register: standfast_invitation
      changed_when: true
      no_log: true

    - name: Join the cluster
      ansible.builtin.command:
        cmd: crm cluster join --yes {{ '--replace' if standfast_replace | bool else '' }}
        stdin: "{{ (standfast_invitation.stdout | from_json).token }}"
      when: not ansible_check_mode
      throttle: 1
      register: standfast_joined
      changed_when: true
      failed_when: false
      no_log: true

    - name: Report why the host did not join
      ansible.builtin.fail:
        msg: "{{ standfast_joined.stderr }}"
      when: standfast_joined.rc | default(0) != 0

- name: Check that all hosts are in the same cluster
  when: not ansible_check_mode and (standfast_running + standfast_new) | length > 0
  block:
    - name: List the nodes
      ansible.builtin.command: crm_node --list
      delegate_to: "{{ standfast_member }}"
      register: standfast_nodes
      changed_when: false

    - name: Find this host among them
      ansible.builtin.assert:
        that: standfast_nodes.stdout.split() | intersect([ansible_facts.nodename, ansible_facts.hostname]) | length > 0
        fail_msg: >-
          {{ inventory_hostname }} is not in the cluster of {{ standfast_member }}. It was removed, or belongs to another cluster.
          Take it out of the inventory, or stop it there and move /etc/corosync and /var/lib/standfast away.
        quiet: true
