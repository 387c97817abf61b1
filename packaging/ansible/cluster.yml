# ansible-playbook -i inventory.yml cluster.yml
- name: Make the hosts a Standfast cluster
  hosts: standfast
  become: true
  roles:
    - standfast
