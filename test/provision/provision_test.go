package provision

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/test/releases"
)

// The playbook builds a cluster with the latest release, upgrades the cluster, and changes its configuration. A
// repeated run changes nothing. Roles change and the configuration is reloaded under systemd. Then cloud-init adds a worker.
func TestProvisioning(t *testing.T) {
	machines := bootMachines(t, 4)
	first, worker := machines[0], machines[2]
	release, err := releases.Latest()
	must(t, err)
	oldBin := t.TempDir()
	must(t, release.Build(t.Context(), oldBin))
	older, newer := makeRelease(t, oldBin, "1.0.0"), makeRelease(t, bin, "2.0.0")
	play := newPlaybook(t, machines[:2], machines[2:3])
	wantNodes := func(want string) {
		t.Helper()
		first.waitFor(want, `berth admin node ls -o json | python3 -c 'import json, sys
print(sorted(" ".join([n["name"], n["role"], n["facts"]["version"]]) for n in json.load(sys.stdin) if n["reachable"]))'`)
	}
	const processes = "systemctl show -p MainPID berthd berth-guard"

	play("berth_release=" + older)
	wantNodes(fmt.Sprintf("['gpu-1 server %[1]s', 'gpu-2 server %[1]s', 'gpu-3 worker %[1]s']", release.Version))
	worker.run("test ! -e /run/berth-token")
	before := worker.run(processes)
	if out := play("berth_release=" + older); len(regexp.MustCompile(`changed=0 `).FindAllString(out, -1)) != 3 || worker.run(processes) != before {
		t.Errorf("the second run has changed something:\n%s", out)
	}
	play("berth_release=" + newer)
	wantNodes("['gpu-1 server dev', 'gpu-2 server dev', 'gpu-3 worker dev']")
	first.run("berth admin node set gpu-3 --role server") // the inventory still has a worker
	play(fmt.Sprintf(`{"berth_release": %q, "berth_config": "log_format = 'json'"}`, newer), "--limit", worker.name)
	worker.waitFor(`"msg":"berthd started"`, "cat /run/units.log")
	checkReload(worker)
	checkRestartWithWrongFile(first, worker)
	if status := first.run("berth status"); strings.Contains(status, "adjtimex") {
		t.Errorf("the unit keeps berthd from reading the state of the clock:\n%s", status)
	}

	runCloudInit(first, machines[3], newer)
	wantNodes("'gpu-3 worker dev', 'gpu-4 worker dev']")
	machines[3].waitFor(`"msg":"berthd started"`, "test ! -e /run/berth-token && cat /run/units.log")
}

// checkReload checks that systemctl reload applies a correct file and fails for a wrong file, and that berthd runs on.
func checkReload(m *machine) {
	const process = "systemctl show -p MainPID berthd"
	before := m.run(process)
	m.run(`echo 'log_level = "debug"' >>/etc/berth/berthd.toml && systemctl reload berthd`)
	m.waitFor(`"changed":"log_level"`, "cat /run/units.log")
	m.run(`echo nonsense >>/etc/berth/berthd.toml && ! systemctl reload berthd && sed -i '$d' /etc/berth/berthd.toml && systemctl reload berthd`)
	m.waitFor(`"changed":""`, "cat /run/units.log")
	if after := m.run(process); after != before {
		m.t.Errorf("a reload has restarted berthd: %s, then %s", before, after)
	}
}

// checkRestartWithWrongFile makes a server a worker while its configuration file has an error. The change restarts berthd,
// which must continue with the earlier configuration.
func checkRestartWithWrongFile(first, server *machine) {
	server.run("echo nonsense >>/etc/berth/berthd.toml && : >/run/units.log")
	first.run("berth admin node set " + server.name + " --role worker")
	server.waitFor(`"msg":"berthd started"`, "cat /run/units.log")
	server.waitFor("using the previous config", "berth status || true")
	server.run("sed -i '$d' /etc/berth/berthd.toml && systemctl reload berthd")
}

// newPlaybook returns a function that runs the playbook with variables and returns its output. In place of ssh, Ansible
// gets a program that enters the namespaces of a machine.
func newPlaybook(t *testing.T, servers, workers []*machine) func(variables string, args ...string) string {
	dir, inventory := t.TempDir(), ""
	for group, machines := range map[string][]*machine{"berth_servers": servers, "berth_workers": workers} {
		inventory += "[" + group + "]\n"
		for _, m := range machines {
			ssh := filepath.Join(dir, m.name)
			script := "#!/bin/sh\nfor last; do :; done\nexec " + strings.Join(m.shell(), " ") + ` "$last"` + "\n"
			must(t, os.WriteFile(ssh, []byte(script), 0o700))
			inventory += m.name + " ansible_user=root ansible_python_interpreter=/usr/bin/python3 ansible_ssh_executable=" + ssh + "\n"
		}
	}
	must(t, os.WriteFile(filepath.Join(dir, "inventory.ini"), []byte(inventory), 0o600))
	return func(variables string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "ansible-playbook",
			append([]string{"-v", "-i", filepath.Join(dir, "inventory.ini"), "../../docs/examples/ansible.yaml", "-e", variables}, args...)...)
		cmd.Env = append(os.Environ(), "HOME="+dir, "ANSIBLE_HOME="+dir, "LC_ALL=C.UTF-8", "ANSIBLE_PIPELINING=1", "ANSIBLE_SSH_TRANSFER_METHOD=piped",
			"ANSIBLE_SSH_ARGS=-C", "ANSIBLE_TIMEOUT=600")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("ansible-playbook: %v\n%s", err, out)
		}
		if regexp.MustCompile(`berth-(server|worker)-\w{10}-\w{26}`).Match(out) {
			t.Errorf("the output has a join token:\n%s", out)
		}
		return string(out)
	}
}

// cloudConfig leaves cloud-init only the modules that the example needs, and no data source but a folder.
const cloudConfig = `datasource_list: [NoCloud]
network: {config: disabled}
cloud_init_modules: [write-files]
cloud_config_modules: [runcmd]
cloud_final_modules: [scripts-user]
system_info: {distro: debian}
`

// runCloudInit runs the stages of cloud-init on a new machine. The server also serves the files of the release.
func runCloudInit(server, m *machine, release string) {
	t := m.t
	web := server.host.NetworkCommand(t.Context(), "/usr/bin/python3", "-m", "http.server", "--directory", release, "8000")
	must(t, web.Start())
	defer func() { _, _ = web.Process.Kill(), web.Wait() }()
	example, err := os.ReadFile("../../docs/examples/cloud-init.yaml")
	must(t, err)
	userData := strings.NewReplacer("https://files.example.org/berth", "http://"+server.host.Address()+":8000",
		"gpu-1:7181", server.host.Address()+":7181", "JOIN-TOKEN", server.run("berth admin cluster token create 2>/dev/null")).Replace(string(example))
	// packaging/prepare.sh unpacks cloud-init, which would configure this machine at its next boot if it were installed.
	unpack := "tar -C ../../build/tools/cloud-init -c usr | " + strings.Join(m.shell(), " ") + " 'tar -C / -x'"
	if out, err := exec.Command("bash", "-o", "pipefail", "-c", unpack).CombinedOutput(); err != nil {
		t.Fatalf("run make prepare-test: %v: %s", err, out)
	}
	const seed = "/var/lib/cloud/seed/nocloud"
	m.run("rm -rf /etc/cloud /var/lib/cloud; mkdir -p /etc/cloud " + seed)
	for file, text := range map[string]string{"/etc/cloud/cloud.cfg": cloudConfig, seed + "/user-data": userData, seed + "/meta-data": "instance-id: one\n"} {
		must(t, os.WriteFile(m.path(file), []byte(text), 0o600))
	}
	m.run("cloud-init schema --config-file " + seed + "/user-data")
	m.run("cloud-init init --local && cloud-init init && cloud-init modules --mode config && cloud-init modules --mode final")
}
