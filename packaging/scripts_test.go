package packaging_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

const configFile = "/etc/berth/berthd.toml"

// system is a root directory with busybox, in which the scripts of the packages run. Its other programs only
// record their calls.
type system struct {
	*testing.T
	root string
}

func newSystem(t *testing.T) system {
	need.Root(t)
	need.Busybox(t)
	s := system{t, t.TempDir()}
	s.write("/bin/busybox", readFile(t, ociarchive.Busybox()))
	s.mustRun("chroot", s.root, "/bin/busybox", "sh", "-c",
		`for name in sh mkdir rm rmdir id mktemp cp cat grep sed wc sha256sum dirname; do /bin/busybox ln -s busybox /bin/$name; done`)
	for _, program := range []string{"systemctl", "systemd-tmpfiles", "getent", "berthd"} {
		s.record(program, "")
	}
	for _, file := range []string{"/dev/null", "/calls", "/tmp/.keep", "/run/systemd/system/.keep", "/var/lib/dpkg/status"} {
		s.write(file, "")
	}
	return s
}

func (s system) write(file, content string) {
	s.Helper()
	path := filepath.Join(s.root, file)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		s.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
		s.Fatal(err)
	}
}

// record adds a program that records its call and then runs a script.
func (s system) record(program, script string) {
	s.write("/bin/"+program, "#!/bin/sh\necho "+program+" \"$*\" >>/calls\n"+script)
}

func (s system) run(command ...string) (string, error) {
	cmd := exec.Command(command[0], command[1:]...) // without input, a question is an error
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s system) mustRun(command ...string) {
	s.Helper()
	if out, err := s.run(command...); err != nil {
		s.Fatalf("%v: %v\n%s", command, err, out)
	}
}

// wantCalls checks the calls since the last check: all texts of want occur, and nothing matches the pattern unwanted.
func (s system) wantCalls(unwanted string, want ...string) {
	s.Helper()
	calls := readFile(s.T, s.root+"/calls")
	s.write("/calls", "")
	for _, text := range want {
		if !strings.Contains(calls, text) {
			s.Errorf("%q is missing in the calls:\n%s", text, calls)
		}
	}
	if found := regexp.MustCompile(unwanted).FindString(calls); found != "" {
		s.Errorf("%q is in the calls:\n%s", found, calls)
	}
}

func (s system) dpkg(args ...string) {
	s.Helper()
	// The settings of this machine's dpkg must not answer a question.
	s.mustRun(append([]string{"dpkg", "--root=" + s.root, "--log=/dev/null", "--force-unsafe-io", "--refuse-confold,confnew,confdef"}, args...)...)
}

// buildPackage builds a package with the scripts of berth, and with the sample configuration as nfpm.yaml describes it.
// The sample is different in each version.
func buildPackage(t *testing.T, version string) string {
	need.Programs(t, "dpkg", "dpkg-deb")
	s := system{t, t.TempDir()}
	entry := regexp.MustCompile(`src: docs/examples/berthd.toml, dst: ([^,}]+)(.*)}`).FindStringSubmatch(readFile(t, "nfpm.yaml"))
	if entry == nil {
		t.Fatal("nfpm.yaml has no sample configuration")
	}
	s.write("/files"+entry[1], "sample "+version)
	if strings.Contains(entry[2], "type: config") {
		s.write("/files/DEBIAN/conffiles", entry[1]+"\n")
	}
	s.write("/files/DEBIAN/control", "Package: berth\nArchitecture: all\nMaintainer: test\nDescription: test\nVersion: "+version+"\n")
	for _, script := range []string{"postinst", "prerm", "postrm"} {
		s.write("/files/DEBIAN/"+script, readFile(t, "package/"+script))
	}
	s.mustRun("dpkg-deb", "-Znone", "--build", s.root+"/files", s.root+"/berth.deb")
	return s.root + "/berth.deb"
}

// TestInstallationAsksNothing checks with the real dpkg that neither an installation nor an upgrade asks about the
// configuration or changes it.
func TestInstallationAsksNothing(t *testing.T) {
	tier.Gate(t)
	first, second := buildPackage(t, "1"), buildPackage(t, "2")
	wantConfig := func(s system, want string) {
		t.Helper()
		if got := readFile(t, s.root+configFile); got != want {
			t.Errorf("the configuration is %q, want %q", got, want)
		}
	}
	s := newSystem(t)
	s.write(configFile, "from before")
	s.dpkg("--install", first)
	wantConfig(s, "from before")

	s = newSystem(t)
	s.dpkg("--install", first)
	wantConfig(s, "sample 1")
	s.write(configFile, "changed")
	for _, args := range [][]string{{"--install", second}, {"--install", first}, {"--remove", "berth"}, {"--install", second}} {
		s.dpkg(args...)
		wantConfig(s, "changed")
	}
}

// TestScriptsControlUnits checks that the scripts do the same for the arguments of dpkg and of rpm.
func TestScriptsControlUnits(t *testing.T) {
	tier.Gate(t)
	first, second := buildPackage(t, "1"), buildPackage(t, "2")
	type manager struct{ install, upgrade, remove func(system) }
	scripts := func(calls string) func(system) {
		return func(s system) {
			for _, script := range []string{"postinst", "prerm", "postrm"} {
				s.write("/bin/"+script, readFile(s.T, "package/"+script))
			}
			s.write("/usr/share/berth/berthd.toml", "sample")
			s.mustRun("chroot", s.root, "sh", "-ec", calls)
		}
	}
	for name, m := range map[string]manager{
		"dpkg": {func(s system) { s.dpkg("--install", first) }, func(s system) { s.dpkg("--install", second) }, func(s system) { s.dpkg("--remove", "berth") }},
		"rpm":  {scripts("postinst 1"), scripts("postinst 2; prerm 1; postrm 1"), scripts("prerm 0; postrm 0")},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSystem(t)
			s.write("/var/lib/berth/secret.key", "data")
			for range 2 { // the second installation follows a removal
				m.install(s)
				s.wantCalls(`stop|disable`, "enable berthd.service", " start berth-guard.service berthd.socket berthd.service")
				m.upgrade(s)
				s.wantCalls(`stop|able| start|clear`, "try-restart berthd.service", "try-restart berth-guard.service", "try-restart berth-containerd.service")
				m.remove(s)
				s.wantCalls(`start|(?s:stop berth-containerd.*berthd clear)`, "disable berthd.service",
					"stop berthd.socket berthd.service", "berthd clear", "stop berth-containerd.service berth-guard.service")
			}
			m.install(s)
			s.record("berthd", "exit 1") // refuses the configuration
			m.upgrade(s)
			s.wantCalls(`restart berthd.service`, "berthd config check")
			readFile(t, s.root+"/var/lib/berth/secret.key")
		})
	}
}

// TestRemovalWithProblems checks that neither an invalid config file nor a failed cleanup blocks the removal.
func TestRemovalWithProblems(t *testing.T) {
	tier.Gate(t)
	s := newSystem(t)
	s.write("/bin/prerm", readFile(t, "package/prerm"))
	s.write("/run/berth/data-dir", "/big disk/berth\n")
	s.record("berthd", "exit 1")

	out, err := s.run("chroot", s.root, "prerm", "0")
	if err != nil || !strings.Contains(out, "reboot this machine") {
		t.Errorf("prerm: %v\n%s", err, out)
	}
	s.wantCalls(`stop.*guard`, "berthd clear --data-dir /big disk/berth --config /dev/null")
}

func TestFailedStartIsReported(t *testing.T) {
	tier.Gate(t)
	s := newSystem(t)
	s.write("/bin/postinst", readFile(t, "package/postinst"))
	s.write("/usr/share/berth/berthd.toml", "sample")
	s.record("systemctl", `case "$*" in *start*berthd.service) exit 1 ;; esac`)
	for _, installedVersions := range []string{"1", "2"} {
		if out, err := s.run("chroot", s.root, "postinst", installedVersions); err != nil || !strings.Contains(out, "berth: berthd failed to start") {
			t.Errorf("postinst %s: %v\n%s", installedVersions, err, out)
		}
	}
}

// TestInstallScript checks that install.sh chooses the package for the host, installs it only once, and installs no
// damaged package.
func TestInstallScript(t *testing.T) {
	tier.Gate(t)
	hosts := []struct{ machine, installer, query, installed, file string }{
		{"x86_64", "apt-get", "dpkg-query", "install ok installed ", "berth_1.2.0_amd64.deb"},
		{"aarch64", "apt-get", "dpkg-query", "install ok installed ", "berth_1.2.0_arm64.deb"},
		{"x86_64", "dnf", "rpm", "", "berth-1.2.0-1.x86_64.rpm"},
		{"aarch64", "dnf", "rpm", "", "berth-1.2.0-1.aarch64.rpm"},
	}
	for _, host := range hosts {
		t.Run(host.file, func(t *testing.T) {
			s := newSystem(t)
			var sums string
			for _, other := range hosts {
				s.write("/release/"+other.file, other.file)
				sums += fmt.Sprintf("%x  %s\n", sha256.Sum256([]byte(other.file)), other.file)
			}
			s.write("/release/SHA256SUMS", sums)
			s.write("/release/install.sh", readFile(t, "install.sh"))
			if host.installer == "apt-get" {
				s.write("/etc/debian_version", "12")
			}
			s.record(host.installer, "")
			install := func(want string, succeeds bool) {
				t.Helper()
				// Debian's static busybox would prefer its own uname and rpm to programs of these names, but not to functions.
				script := fmt.Sprintf("uname() { echo %s; }; rpm() { /bin/rpm; }; . /release/install.sh", host.machine)
				if out, err := s.run("chroot", s.root, "sh", "-c", script, "/release/install.sh"); !strings.Contains(out, want) || (err == nil) != succeeds {
					t.Errorf("install.sh: %v: %q, want %q", err, out, want)
				}
			}
			s.record(host.query, "echo "+host.installed+"1.2.0")
			install("berth 1.2.0 is already installed", true)
			s.wantCalls(host.installer)
			s.record(host.query, "echo "+host.installed+"1.1.0")
			install("installed berth 1.2.0", true)
			s.wantCalls(`update`, host.installer, "/"+host.file)
			if host.installer == "apt-get" {
				// The version of a later commit can be lower, since it's a hash. dnf downgrades without being told to.
				s.record(host.query, "echo "+host.installed+"1.3.0")
				install("installed berth 1.2.0", true)
				s.wantCalls(`update`, "--allow-downgrades")
			}
			s.record(host.installer, "echo no space; exit 1")
			install("no space", false)
			s.wantCalls(`remove berth`, host.installer)
			s.write("/release/"+host.file, "damaged")
			install("checksum mismatch", false)
			s.wantCalls(host.installer)
		})
	}
}

// TestReleaseNotes checks that a release gets its own section of CHANGELOG.md, and can't be built without one.
func TestReleaseNotes(t *testing.T) {
	out, err := exec.Command("package/notes.sh", "v0.0.1").CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), "# berth v0.0.1\n") || !strings.Contains(string(out), "`ssh_listen`") {
		t.Errorf("the notes of v0.0.1: %v\n%s", err, out)
	}
	if !strings.Contains(string(out), "\n## Known limitations\n") || strings.Contains(string(out), ".md)") {
		t.Errorf("want the known limitations, and no relative links:\n%s", out)
	}

	// A build of any other commit gets the newest section, and only that.
	out, err = exec.Command("package/notes.sh", "0123abc-dirty").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "These changes came after commit") || strings.Contains(string(out), "`ssh_listen`") {
		t.Errorf("the notes of a build between releases: %v\n%s", err, out)
	}

	if out, err := exec.Command("package/notes.sh", "v0.0.9").CombinedOutput(); err == nil {
		t.Errorf("a release without a section has the notes:\n%s", out)
	}
}
