- name: Configure the cluster on one member
  when: inventory_hostname == standfast_member and not ansible_check_mode
  block:
    - name: Read the configuration
      ansible.builtin.command: crm configure show
      register: standfast_before
      changed_when: false

    - name: Load standfast_configuration
      ansible.builtin.command:
        cmd: crm --wait configure load update -
        stdin: "{{ standfast_configuration }}"
      changed_when: false # the next task finds out

    - name: Report whether the configuration changed
      ansible.builtin.command: crm configure show
      register: standfast_after
      changed_when: standfast_after.stdout != standfast_before.stdout
