- name: Make the cluster match standfast_configuration
  standfast_configuration:
    text: "{{ standfast_configuration | default('', true) }}"
    vip: "{{ standfast_vip if standfast_vip is string else omit }}"
    exclusive: "{{ standfast_exclusive }}"
    allow_deletions: "{{ standfast_allow_deletions }}"
    force: "{{ standfast_force }}"
    variable_names: "{{ query('ansible.builtin.varnames', '(?i)^stan') }}"
  when:
    - inventory_hostname == standfast_member
    - standfast_state == 'running' or not ansible_check_mode # a check has created no cluster to compare with
