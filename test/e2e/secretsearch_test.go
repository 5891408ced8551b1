package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

const pipToken = "pypi-AgEIcHlwaS5vcmc7Qx"

func (p *person) setSecret(name, value string) {
	p.T.Helper()
	p.write("value", value)
	p.must("secret", "set", name, "--from-file", "value")
}

func (d *daemon) newAdmin(name string) *person {
	d.T.Helper()
	admin := d.newPerson(name)
	d.Run("member", "set", name, "admin")
	return admin
}

func (p *person) must(args ...string) testdaemon.Result {
	p.T.Helper()
	r := p.berth("", args...)
	if r.Code != 0 {
		p.T.Fatalf("berth %q: %+v", args, r)
	}
	return r
}

// wantSecretFound checks that a command is refused with a finding, and without the value.
func (p *person) wantSecretFound(finding string, args ...string) {
	p.T.Helper()
	if r := p.berth("", args...); r.Code == 0 || !strings.Contains(r.Stderr, finding) || strings.Contains(r.Stderr, pipToken) {
		p.T.Errorf("berth %q: %+v, want a refusal with %q", args, r, finding)
	}
}

func (p *person) runSmall(name, image, line string, more ...string) string {
	p.T.Helper()
	args := append([]string{"run", name, "--image", image, "--cpus", "0.2", "--memory", "64MiB", "--storage", "64MiB"}, more...)
	return p.must(append(args, "--", line)...).Stdout
}

func TestImageWithSecretIsNotPublished(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna := d.newPerson("anna")
	anna.setSecret("TOKEN", pipToken)
	anna.write("berth.yaml", "name: lab\n"+cloned+"secret: TOKEN\nsetup: ['echo index-url=https://anna:$TOKEN@pypi >/etc/pip.conf']\n")
	anna.must("up", "--trust")
	wantText(t, anna.must("exec", "lab", "--", "cat", "/etc/pip.conf").Stdout, pipToken)
	setup := regexp.MustCompile(`berth\.setup/\S+`).FindString(anna.must("image", "ls").Stdout)
	const finding = "secret TOKEN in /etc/pip.conf"
	anna.wantSecretFound(finding, "image", "publish", setup)

	// The lower layer keeps the file, and the image remembers the finding without the secret.
	anna.must("exec", "lab", "--", "rm", "/etc/pip.conf")
	anna.must("secret", "rm", "TOKEN")
	wantText(t, anna.must("image", "save", "lab", "env").Stderr, finding)
	anna.must("rm", "lab")
	anna.wantSecretFound(finding, "image", "publish", "env")
	if list := anna.must("image", "ls").Stdout; strings.Contains(list, "anna.berth") {
		t.Errorf("after the refusals: %s", list)
	}
	anna.must("image", "publish", "env", "--allow-secrets")

	// This value becomes a secret only after the save.
	if err := os.Remove(anna.home + "/berth.yaml"); err != nil {
		t.Fatal(err)
	}
	anna.runSmall("login", testdaemon.ImageName, "echo anna:"+pipToken+" | base64 >/etc/auth")
	anna.must("image", "save", "login", "tools")
	anna.setSecret("LATE", pipToken)
	anna.wantSecretFound("secret LATE in /etc/auth", "image", "publish", "tools")
	anna.must("secret", "rm", "LATE")
	anna.setSecret("OTHER", "another-Value-123")
	anna.must("image", "publish", "tools")
}

func TestFilesWithSecretAreNotHandedOver(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna, ben, adam := d.newPerson("anna"), d.newPerson("ben"), d.newAdmin("adam")
	anna.setSecret("TOKEN", pipToken)
	d.writeFile("of-the-node", pipToken)
	hostile := "cd /workspace; mkfifo pipe; ln -s " + d.Dir + "/of-the-node link; ln -s / root; truncate -s 900G sparse; "
	anna.runSmall("clean", testdaemon.ImageName, hostile, "--secret", "TOKEN")
	adam.must("transfer", "anna/clean", "--to", "ben")

	anna.runSmall("data", testdaemon.ImageName, hostile+"echo $TOKEN >>sparse", "--secret", "TOKEN", "--storage-policy", "retain")
	anna.runSmall("root", testdaemon.ImageName, "echo $TOKEN >/etc/pip.conf", "--secret", "TOKEN")
	anna.runSmall("sweep", testdaemon.ImageName, "[ $BERTH_ARRAY_INDEX = 0 ] || echo $TOKEN >$BERTH_RESULTS/env",
		"--secret", "TOKEN", "--array", "0-1", "--access", "results=members")
	anna.runSmall("command", testdaemon.ImageName, "true "+pipToken)
	anna.setSecret("TOKEN", "a-new-Value-456")
	for name, file := range map[string]string{"data": "/workspace/sparse", "root": "/etc/pip.conf", "sweep": "/.berth/results/env", "command": "its command"} {
		adam.wantSecretFound("secret TOKEN in "+file, "transfer", "anna/"+name, "--to", "ben")
	}
	masked := strings.Repeat("*", len(pipToken)) + "\n"
	equal(t, "the input of a colleague's job", ben.runSmall("reader", testdaemon.ImageName, "cat $BERTH_INPUTS/*/*/env", "--after", "anna/sweep"), masked)

	anna.must("rm", "data")
	adam.wantSecretFound("secret TOKEN in /workspace/sparse", "transfer", "anna/data", "--to", "ben")
	adam.must("transfer", "anna/data", "--to", "ben", "--allow-secrets")
}

// An admin moves a leaver's work with its environment, unless an image has a secret of the leaver. His own don't matter.
func TestLeaversEnvironmentIsTransferred(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna, ben, adam := d.newPerson("anna"), d.newPerson("ben"), d.newAdmin("adam")
	const version = "tool-Version-1f4c9a"
	adam.setSecret("OF_ADAM", version)

	// Her token becomes a secret only after the save, so the image has no record of it.
	anna.runSmall("login", testdaemon.ImageName, "echo "+pipToken+" >/etc/auth")
	anna.must("image", "save", "login", "tools")
	anna.runSmall("leaky", "tools", "true")
	anna.setSecret("TOKEN", pipToken)
	adam.wantSecretFound("secret TOKEN in /etc/auth", "transfer", "anna/leaky", "--to", "ben")

	anna.runSmall("pip", testdaemon.ImageName, "echo $TOKEN >/etc/pip.conf", "--secret", "TOKEN")
	anna.must("image", "save", "pip", "mirror")
	anna.runSmall("recorded", "mirror", "cat /etc/pip.conf")

	anna.write("berth.yaml", "name: lab\n"+cloned+"setup: ['echo "+version+" >/etc/tool']\n")
	anna.must("up", "--trust")
	anna.must("exec", "lab", "--", "sh", "-c", "echo notes >/etc/notes")
	anna.must("stop", "lab", "--wait")
	adam.must("member", "rm", "anna")

	adam.wantSecretFound("secret TOKEN in /etc/pip.conf", "transfer", "former:anna/recorded", "--to", "ben")
	if list := adam.must("image", "ls").Stdout; strings.Contains(list, "ben") {
		t.Errorf("after the refusals: %s", list)
	}
	adam.must("transfer", "former:anna/recorded", "--to", "ben", "--allow-secrets")
	wantText(t, ben.must("run", "--like", "recorded").Stdout, pipToken)

	adam.must("transfer", "former:anna/lab", "--to", "ben")
	ben.must("start", "lab", "--wait")
	wantText(t, ben.must("exec", "lab", "--", "cat", "/etc/tool", "/etc/notes").Stdout, version, "notes")
}

// A restart keeps the files that have the first attempt's token, and deleting a secret doesn't take it out of them.
func TestSharedJobKeepsOldSecretsHidden(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna, ben := d.newPerson("anna"), d.newPerson("ben")
	const first, second = "hf_firstAAAA1111bbbb2222", "hf_secondCCCC3333dddd4444"
	const script = "echo tokens $HF_TOKEN $TOKEN >>$BERTH_RESULTS/config; cat $BERTH_RESULTS/config"
	anna.setSecret("TOKEN", pipToken)
	anna.runSmall("train", testdaemon.ImageName, script, "-e", "HF_TOKEN="+first, "--secret", "TOKEN", "--access", "results=members")
	anna.must("set", "train", "-e", "HF_TOKEN="+second)
	anna.must("start", "train", "--yes")
	anna.must("wait", "train")
	wantText(t, anna.must("logs", "train").Stdout, first, second, pipToken)

	equal(t, "a teammate's log", ben.must("logs", "anna/train").Stdout, strings.Repeat("tokens [redacted] [redacted]\n", 2))
	inputs := ben.runSmall("reader", testdaemon.ImageName, "cat $BERTH_INPUTS/train/config | tr -s '*'", "--after", "anna/train")
	equal(t, "the input of a teammate's job", inputs, strings.Repeat("tokens * *\n", 2))

	anna.must("secret", "rm", "TOKEN")
	ben.wantSecretFound("can't redact these results", "job", "results", "anna/train")
	ben.wantSecretFound("can't read results from train: can't redact", "run", "late", "--image", testdaemon.ImageName,
		"--cpus", "0.2", "--memory", "64MiB", "--storage", "64MiB", "--after", "anna/train", "--", "true")
	anna.must("job", "results", "train")

	// The refusal advises this rerun.
	anna.setSecret("TOKEN", "a-new-Value-456")
	anna.must("run", "again", "--like", "train", "--access", "results=members")
	ben.must("job", "results", "anna/again")
}
