# Makes the hosts of the group "workers" workers of the cluster to which gpu-1 belongs. berth is installed on all hosts.
#   ansible-playbook -i inventory.ini ansible-join.yaml
- hosts: workers
  become: true
  vars:
    server: gpu-1 # a server of the cluster; the workers must reach its port 7181
  tasks:
    - name: Trust the hardware that hosts have at their join # otherwise each worker needs "berth node accept"
      ansible.builtin.command: berth cluster set --auto-accept joining
      delegate_to: "{{ server }}"
      run_once: true
    - name: Find out whether the host has joined
      ansible.builtin.stat: {path: /var/lib/berth/cluster.json}
      register: membership
    - name: Create a join token for this host alone
      ansible.builtin.command: berth cluster token create --ttl 10m
      delegate_to: "{{ server }}"
      register: token
      when: not membership.stat.exists
      no_log: true # keeps the token out of the system log and the output
    - name: Join
      ansible.builtin.command:
        argv: [berthd, join, "{{ server }}:7181"]
        # All users of the host can read the arguments of a task, and its variables too if they are set by Ansible.
        stdin: "{{ token.stdout }}"
      when: not membership.stat.exists
      no_log: true
