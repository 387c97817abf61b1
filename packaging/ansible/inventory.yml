# An example. roles/standfast/defaults/main.yml explains all variables.
standfast:
  hosts:
    test-node-1:
      ansible_host: 172.16.0.10
    test-node-2:
      ansible_host: 172.16.0.20
  vars:
    standfast_repository: http://172.16.0.200:8000
    standfast_vip: 172.16.0.100/24
