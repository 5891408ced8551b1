package e2e

import (
	"strings"
	"testing"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// A program that berth has never heard of keeps its login in .newtool.toml and .config/newtool.
const writeLoginsAndSoftware = `mkdir -p /root && cd /root
for f in .ssh/id_ed25519 .bash_history .claude/.credentials.json .claude/projects/x/chat.jsonl .codex/auth.json .env \
	.viminfo .newtool.toml .config/newtool/state.json .config/pip/pip.conf .cargo/credentials.toml \
	.local/share/uv/credentials/credentials.toml .vscode-server/data/User/History/a.py .cache/huggingface/token; do
	mkdir -p $(dirname $f); echo CANARY >$f
done
for f in .local/bin/tool .cargo/bin/tool .local/share/uv/tools/x/bin/tool .vscode-server/bin/tool .rustup/toolchains/x/bin/tool; do
	mkdir -p $(dirname $f); echo 'echo works' >$f; chmod +x $f
done
for f in .bashrc .local/lib/python3.14/site-packages/auth.py .rustup/settings.toml notes.txt; do
	mkdir -p $(dirname $f); echo '# kept' >$f
done`

const checkLoginsAndSoftware = `cd /root; grep -rl CANARY .
sh .local/bin/tool; sh .cargo/bin/tool; sh .local/share/uv/tools/x/bin/tool; sh .vscode-server/bin/tool
cat .bashrc .local/lib/python3.14/site-packages/auth.py .rustup/settings.toml notes.txt`

var onlySoftware = strings.Repeat("works\n", 4) + strings.Repeat("# kept\n", 4)

// The token is split so that secret scanners don't report this file.
const githubToken = "ghp_" + "FAKEabcdefghijklmnopqrstuvwxyz012345"

func TestPublishedImageHasNoLogins(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna, ben := d.newPerson("anna"), d.newPerson("ben")

	sample := "; mkdir -p /opt/lib/tests; echo " + githubToken + " >/opt/lib/tests/sample.py"
	anna.runSmall("dev", testdaemon.ImageName, writeLoginsAndSoftware+sample)
	said := anna.must("image", "save", "dev", "env").Stderr
	anna.must("image", "publish", "env")
	equal(t, "a teammate's view", ben.runSmall("look", "anna.berth/env", checkLoginsAndSoftware), onlySoftware)
	wantText(t, said, "/root/.claude", "/root/.newtool.toml", "/root/.viminfo", "/root/.vscode-server/data")

	// The image needs these files, so they're saved, but their tokens keep it private.
	anna.runSmall("clone", testdaemon.ImageName, "mkdir -p /root /opt/lib/.git; echo export GH="+githubToken+" >/root/.bashrc; "+
		"echo url = https://anna:Xy81kQp2zz@git.example/x >/opt/lib/.git/config")
	anna.must("image", "save", "clone", "tools")
	anna.wantSecretFound("/opt/lib/.git/config", "image", "publish", "tools")
	anna.wantSecretFound("/root/.bashrc", "image", "publish", "tools")
}

func TestTransferHandsOverNoLogins(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna, ben, adam := d.newPerson("anna"), d.newPerson("ben"), d.newAdmin("adam")

	anna.must("up", "dev", "--image", testdaemon.ImageName, "--cpus", "0.2", "--memory", "64MiB", "--storage", "64MiB",
		"--stop-grace", "1s", "--", "sleep", "600")
	anna.must("exec", "dev", "--", "sh", "-c", writeLoginsAndSoftware)
	anna.must("stop", "dev", "--wait")

	refused := adam.berth("", "transfer", "anna/dev", "--to", "ben")
	if refused.Code == 0 {
		t.Fatalf("the logins were transferred: %+v", refused)
	}
	wantText(t, refused.Stderr, "/root/.ssh", "/root/.claude", "/root/.vscode-server/data", "--delete-logins")
	wantText(t, anna.must("ls", "dev:/root/.ssh").Stdout, "id_ed25519")

	said := adam.must("transfer", "anna/dev", "--to", "ben", "--delete-logins").Stderr
	wantText(t, said, "/root/.ssh", "/root/.claude", "/root/.vscode-server/data")
	if r := ben.berth("", "ls", "dev:/root/.ssh"); r.Code == 0 {
		t.Errorf("the new owner lists the keys: %+v", r)
	}
	audit := strings.Join(strings.Fields(d.Run("admin", "audit", "--action", "transfer_instance")), " ")
	wantText(t, audit, " denied", "ok owner: anna -> ben", "delete_logins")
	ben.must("start", "dev", "--wait")
	equal(t, "the new owner's view", ben.must("exec", "dev", "--", "sh", "-c", checkLoginsAndSoftware).Stdout, onlySoftware)
}
