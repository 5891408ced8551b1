# Installs berth on each node, configures it and joins it to the cluster. Run it with a newer release to upgrade the
# nodes one at a time. The playbook is idempotent.
#
#   ansible-playbook -i inventory.ini ansible.yaml -e berth_release=$PWD/release
#
# berth_release is the directory with the release files. List one or three servers in the inventory, and any number of
# workers. The first server creates the cluster, and inventory names become node names.
#
#   [berth_servers]
#   gpu-[1:3]
#   [berth_workers]
#   gpu-[4:50]
#
# To add lines to berthd.toml, set berth_config globally or per host.
- name: Install berth
  hosts: berth_servers:berth_workers
  serial: 1 # stop at the first failed node so the other servers keep quorum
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
    - name: Create the config directory
      ansible.builtin.file: {path: /etc/berth, state: directory, mode: "0755"}
    - name: Write the configuration
      ansible.builtin.copy:
        dest: /etc/berth/berthd.toml
        mode: "0644"
        content: |
          name = "{{ inventory_hostname }}"
          {{ berth_config | default('') }}
      register: config
    - name: Install the package (starts or restarts berthd)
      ansible.builtin.command: sh /var/cache/berth/install.sh
      register: install
      changed_when: "'already installed' not in install.stdout"
    - name: Validate the configuration and get the version
      ansible.builtin.shell: berthd config check >/dev/null && berthd version
      register: programs
      changed_when: false
    - name: Start berthd with this configuration # containers keep running
      ansible.builtin.systemd:
        name: berthd
        state: "{{ 'restarted' if config.changed and not install.changed else 'started' }}"

    - name: Check whether the node has already joined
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
        - name: Automatically accept worker hardware on join # otherwise each worker needs "berth admin node accept"
          ansible.builtin.command: berth admin cluster set --auto-accept joining
          delegate_to: "{{ first }}"
          when: role == 'worker'
        - name: Create a join token for this node
          ansible.builtin.command: berth admin cluster token create --role {{ role }} --ttl 10m -o json
          delegate_to: "{{ first }}"
          register: invitation
          no_log: true # keeps the token out of the system log and the output
        - name: Write the token to a file # task arguments and environment variables are visible to all users on the node
          ansible.builtin.copy: {content: "{{ (invitation.stdout | from_json).token }}", dest: /run/berth-token, mode: "0600"}
          no_log: true
        - name: Join the cluster
          ansible.builtin.command: berthd join {{ (invitation.stdout | from_json).address }} --token-file /run/berth-token
      always:
        - name: Delete the token
          ansible.builtin.file: {path: /run/berth-token, state: absent}

    - name: Wait for the node to report the installed version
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
