package e2e

import (
	"regexp"
	goruntime "runtime"
	"strings"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/need"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

// TestWindowsClient takes the client for Windows through the first day of a user.
func TestWindowsClient(t *testing.T) {
	tier.Full(t, "clients")
	tier.Invariant(t)
	need.Programs(t, "wine", "wineserver", "gcc", "ssh")
	need.That(t, goruntime.GOARCH == "amd64", "the client for Windows needs amd64")
	address := ports.Reserve(t)
	d := newDaemon(t, "--tls-api=true", "--tls-listen", address)
	d.Up()
	d.Prepare()
	l := d.newLaptop()
	for name, text := range map[string]string{
		"berth.yaml": strings.ReplaceAll("name: nb\n"+cloned, "\n", "\r\n"), ".git/config": "token",
		".gitignore": "/src/keys\r\n", "src/Keys/a": "", "src/.berthignore": "/deep/*.pem\r\n", "src/deep/A.PEM": "", "src/deep/data": "a\r\nb\x1a",
		"run.sh": "#!/bin/sh\ncp src/deep/data $BERTH_RESULTS/\nfind . -type f | sort | xargs stat -c '%a %n' >$BERTH_RESULTS/files\n",
	} {
		l.write("My Project/"+name, text)
	}
	l.checkLogin(address)
	l.checkJob()
	l.checkUp()
	l.checkCopies()
	l.checkHostileNames()
	l.checkExec()
	l.checkSSH()
	l.finish(l.command("chmod", "644", "../"+laptopProfile+"/.config/berth/config.toml"), "", 0) // Wine shows the mode as an access list
	wantText(t, l.run(2, "ps"), "readable by other users", "Everyone has access")
}

func (l *laptop) checkLogin(address string) {
	wantText(l.T, l.run(6, "ps"), "not logged in", "berth login ADDRESS")
	wantText(l.T, l.run(2, "login"), "berth login ADDRESS")
	shown := l.converse([]string{"login", address}, "[y/N]", "y\r", "API", l.key+"\r")
	equal(l.T, "whether the console shows the key", strings.Contains(shown, "berth_"), false)
	authority := testdaemon.RunJSON[model.Overview](l.Daemon, "status").Authority
	l.finish(l.client("login", address, "--ca-hash", authority), l.key+" \r\n", 0) // as from echo of cmd.exe
	wantText(l.T, l.read(laptopProfile+"/.config/berth/config.toml"), l.key)
}

func (l *laptop) checkJob() {
	l.run(0, "run", "-d", "train", "--image", testdaemon.ImageName, "--cpus", "0.2", "--memory", "64MiB", "--storage", "64MiB",
		"--upload", `c:\my project`, "--", "./run.sh")
	l.run(0, "wait", "train")
	l.run(0, "job", "results", "train", `C:\Results`)
	l.run(0, "job", "results", "train", `..\results\`)
	equal(l.T, "the upload", l.read("Results/files"), "644 ./.gitignore\n644 ./berth.yaml\n755 ./run.sh\n644 ./src/.berthignore\n644 ./src/deep/data\n")
	equal(l.T, "the data after both ways", l.read("Results/data"), "a\r\nb\x1a")
	wantText(l.T, l.run(0, "get", "train"), " JST")
	wantText(l.T, l.run(2, "run", "-d", "all", "--image", testdaemon.ImageName, "--upload", `C:\`, "--", "true"), "entire filesystem")
}

func (l *laptop) checkUp() {
	l.run(0, "up", "--trust")
	l.write("My Project/src/new.py", "new")
	below := l.client("up", "--trust")
	below.Dir += "/src"
	wantText(l.T, l.finish(below, "", 0), "Synced 1 file to nb: src/new.py")
	equal(l.T, "the synced file", l.run(0, "exec", "nb", "cat", "src/new.py"), "new")
	l.write("clone/.berthignore", "\xff\xfea\x00")
	for upload, want := range map[string]string{`..\users`: "only upload from its own directory", `\\server\share`: "another drive", ".": "must be UTF-8"} {
		l.write("clone/berth.yaml", strings.Replace(cloned, "upload: .", "upload: "+upload, 1))
		out, _ := l.client("up", "--trust", "-f", `C:\clone\berth.yaml`).CombinedOutput()
		wantText(l.T, string(out), "error: ", want)
	}
}

func (l *laptop) checkCopies() {
	l.run(0, "exec", "nb", "mkdir", "-p", "in/sub")
	l.run(0, "cp", `C:\My Project\run.sh`, `src\*`, `nb:in\sub`)
	equal(l.T, "the copied files", l.run(0, "exec", "nb", "chmod 444 in/sub/new.py; ls -A in/sub"), "Keys\ndeep\nnew.py\nrun.sh\n")
	l.run(0, "cp", "nb:in", `C:\`)
	l.run(0, "cp", "nb:in/sub/new.py", "c:/in/sub/NEW.py")
	equal(l.T, "the file after both ways", l.read("in/sub/new.py"), "new")
}

func (l *laptop) checkHostileNames() {
	l.write("out/.git/config", "mine")
	l.run(0, "exec", "nb", `mkdir -p out/.GIT; cd out; ln -s A link; for f in A a A. A:s aux.py '..\up' .GIT/config z; do echo "$f" >"$f"; done`)
	wantText(l.T, l.run(1, "cp", "nb:out", `C:\`), `"a" collides with another name`, `name "A:s" isn't allowed`, "can't create symlink", "2 files")
	l.run(1, "cp", "nb:out/a", `C:\out`)
	equal(l.T, "the files", l.read("out/A")+l.read("out/z")+l.read("out/.git/config"), "A\nz\nmine")
}

// checkExec types no ^C, because the console of Wine never passes this key on.
func (l *laptop) checkExec() {
	equal(l.T, "the output", l.finish(l.client("exec", "-i", "nb", "cat; exit 7"), "a\r\n\x1a\n", 7), "a\r\n\x1a\n")
	l.converse([]string{"exec", "-it", "nb", "stty raw -echo; stty size | tr ' ' x; head -c 3 | od -An -tx1 | tr ' ' _"}, "30x100", "\x1aé", "_1a_c3_a9", "")
}

// checkSSH connects with the ssh of Linux. The proxy command is in a batch file, so that the rules of Windows split it.
func (l *laptop) checkSSH() {
	const file = laptopProfile + "/.ssh/config"
	l.run(0, "ssh-config")
	l.write(file, "\uFEFF"+strings.ReplaceAll(l.read(file), "\n", "\r\n"))
	l.run(0, "ssh-config")
	proxies := regexp.MustCompile(`ProxyCommand (.*)`).FindAllStringSubmatch(l.read(file), -1)
	if len(proxies) != 1 {
		l.T.Fatalf("the configuration of ssh is %s", l.read(file))
	}
	l.write("My Project/proxy.bat", "@"+strings.Replace(proxies[0][1], "%h", "nb.berth", 1))
	l.write("My Project/config", strings.NewReplacer(proxies[0][1], "wine cmd /c proxy.bat", "C:", l.home).Replace(l.read(file)))
	equal(l.T, "the output of ssh", l.finish(l.command("ssh", "-F", "config", "nb.berth", "cat"), "hello", 0), "hello")
}
