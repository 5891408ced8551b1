# Installs, configures and joins the nodes of a cluster. With the files of a newer release, the playbook upgrades the
# nodes, one after the other. A second run changes nothing.
#
#   ansible-playbook -i inventory.ini ansible.yaml -e berth_release=$PWD/release
#
# berth_release is the directory with the files of a release. The inventory has one or three servers, and any number of
# workers. The first server creates the cluster, and the names in the inventory become the names of the nodes.
#
#   [berth_servers]
#   gpu-[1:3]
#   [berth_workers]
#   gpu-[4:50]
#
# The variable berth_config has more lines for berthd.toml, for all nodes or for some.
- name: Install berth
  hosts: berth_servers:berth_workers
  serial: 1 # a node that fails ends the playbook, so the other servers keep their majority
  become: true
  gather_subset: ["!all", "!min", platform, pkg_mgr]
  vars:
    first: "{{ groups.berth_servers[0] }}"
    role: "{{ 'server' if 'berth_servers' in group_names else 'worker' }}"
    machine: "{{ ansible_facts.architecture }}"
    package: "{{ '*_' ~ {'x86_64': 'amd64', 'aarch64': 'arm64'}[machine] ~ '.deb' if ansible_facts.pkg_mgr == 'apt' else '*.' ~ machine ~ '.rpm' }}"
  tasks:
    - name: Copy the release
      ansible.builtin.copy: {src: "{{ item }}", dest: /var/cache/berth/, mode: "0644"}
      with_fileglob: ["{{ berth_release }}/install.sh", "{{ berth_release }}/SHA256SUMS", "{{ berth_release }}/{{ package }}"]
    - name: Create the directory of the configuration
      ansible.builtin.file: {path: /etc/berth, state: directory, mode: "0755"}
    - name: Write the configuration
      ansible.builtin.copy:
        dest: /etc/berth/berthd.toml
        mode: "0644"
        content: |
          name = "{{ inventory_hostname }}"
          {{ berth_config | default('') }}
      register: config
    - name: Install the package, which starts or restarts berthd
      ansible.builtin.command: sh /var/cache/berth/install.sh
      register: install
      changed_when: "'installed already' not in install.stdout"
    - name: Check the configuration, and read the version
      ansible.builtin.shell: berthd config check >/dev/null && berthd version
      register: programs
      changed_when: false
    - name: Run berthd with this configuration # containers go on
      ansible.builtin.systemd:
        name: berthd
        state: "{{ 'restarted' if config.changed and not install.changed else 'started' }}"

    - name: Look for the node in the cluster
      ansible.builtin.command: berth admin node get {{ inventory_hostname }}
      delegate_to: "{{ first }}"
      register: known
      until: known.rc != 6 # the cluster is unavailable
      retries: 60
      changed_when: false
      failed_when: known.rc not in [0, 3] # 3: not found
    - name: Join
      when: known.rc == 3 and inventory_hostname != first
      block:
        - name: Trust the hardware that workers have at their join # otherwise each worker needs "berth admin node accept"
          ansible.builtin.command: berth admin cluster set --auto-accept joining
          delegate_to: "{{ first }}"
          when: role == 'worker'
        - name: Create a join token for this node alone
          ansible.builtin.command: berth admin cluster token create --role {{ role }} --ttl 10m -o json
          delegate_to: "{{ first }}"
          register: invitation
          no_log: true # keeps the token out of the system log and the output
        - name: Write the token to a file # all users of a node can read the arguments and the environment of a task
          ansible.builtin.copy: {content: "{{ (invitation.stdout | from_json).token }}", dest: /run/berth-token, mode: "0600"}
          no_log: true
        - name: Join the cluster
          ansible.builtin.command: berthd join {{ (invitation.stdout | from_json).address }} --token-file /run/berth-token
      always:
        - name: Delete the token
          ansible.builtin.file: {path: /run/berth-token, state: absent}

    - name: Wait until the cluster sees the node with its version
      ansible.builtin.command: berth admin node get {{ inventory_hostname }} -o json
      delegate_to: "{{ first }}"
      register: node
      until: node.rc == 0 and (node.stdout | from_json).reachable and (node.stdout | from_json).facts.version == programs.stdout.split()[1]
      retries: 120
      changed_when: false
    - name: Wait until all servers are healthy
      ansible.builtin.command: berth admin cluster status -o json
      when: role == 'server'
      register: servers
      until: servers.rc == 0 and not servers.stdout | from_json | rejectattr('healthy') | list
      retries: 120
      changed_when: false
