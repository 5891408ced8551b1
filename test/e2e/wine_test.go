package e2e

import (
	"context"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"golang.org/x/term"

	"berth/guest/pty"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/programs"
)

// laptop is a person with the client for Windows, under Wine. The home of the person is the drive C.
type laptop struct {
	*person
	env []string
}

const (
	laptopClient  = `C:\My Tools\berth.exe`
	laptopProfile = "users/Anna Lee"
)

func (d *daemon) newLaptop() *laptop {
	source, err := programs.ModuleDir()
	if err != nil {
		d.T.Fatal(err)
	}
	prefix := d.T.TempDir()
	l := &laptop{d.newPerson("anna"), []string{"PATH=" + os.Getenv("PATH"), "HOME=" + prefix, "USER=" + path.Base(laptopProfile), "LANG=C.UTF-8",
		"TZ=Asia/Tokyo", "WINEPREFIX=" + prefix, "WINEDEBUG=-all", "WINEDLLOVERRIDES=mscoree,mshtml,winemenubuilder.exe="}}
	l.home = filepath.Join(prefix, "drive_c")
	if out, err := exec.Command("make", "-C", source, "build-windows-amd64").CombinedOutput(); err != nil {
		d.T.Fatalf("%v\n%s", err, out)
	}
	script := func(text string) {
		cmd := exec.Command("sh", "-ec", text, "sh", source)
		cmd.Dir, cmd.Env = prefix, l.env
		if out, err := cmd.CombinedOutput(); err != nil {
			d.T.Fatalf("%s: %v\n%s", text, err, out)
		}
	}
	d.T.Cleanup(func() { script("wineserver --kill; wineserver --wait") })
	script(`{ wineserver --persistent=600 && wine wineboot --init; } >log 2>&1 || { cat log; exit 1; } # the services keep their output open
		install -D -t "drive_c/My Tools" "$1/build/windows-amd64/berth.exe"
		gcc -c -O -o random.o "$1/test/e2e/testdata/bcryptprimitives.c"
		objcopy -O pe-x86-64 -j .text random.o
		ld -m i386pep --shared --entry 0 --export-all-symbols -o drive_c/windows/system32/bcryptprimitives.dll random.o`)
	return l
}

// command returns a command of Linux that runs in C:\My Project.
func (l *laptop) command(name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(l.T.Context(), testdaemon.Patience)
	l.T.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env = filepath.Join(l.home, "My Project"), l.env
	return cmd
}

func (l *laptop) client(args ...string) *exec.Cmd {
	return l.command("wine", append([]string{laptopClient}, args...)...)
}

// run runs the client, checks its exit code, and returns all its output.
func (l *laptop) run(code int, args ...string) string {
	l.T.Helper()
	return l.finish(l.client(args...), "", code)
}

// wineMessage matches a line that Wine itself sometimes prints on a busy machine, even with WINEDEBUG=-all.
var wineMessage = regexp.MustCompile(`wine client error:[0-9a-f]+: .*\n`)

// finish runs a command, checks its exit code, and returns its output without the messages of Wine.
func (l *laptop) finish(cmd *exec.Cmd, input string, code int) string {
	l.T.Helper()
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		l.T.Errorf("%s: %v, want exit code %d\n%s", cmd, err, code, out)
	}
	return wineMessage.ReplaceAllString(string(out), "")
}

// read returns the content of a file on the drive C.
func (l *laptop) read(name string) string {
	l.T.Helper()
	text, err := os.ReadFile(filepath.Join(l.home, name))
	if err != nil {
		l.T.Error(err)
	}
	return string(text)
}

// converse runs the client on a console with 100 columns and 30 rows, and returns what the console has shown. steps has
// pairs of a text to wait for and the keys to type then.
func (l *laptop) converse(args []string, steps ...string) (shown string) {
	l.T.Helper()
	cmd := l.client(args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	console, err := pty.Start(cmd, pty.WindowSize{Columns: 100, Rows: 30}, "")
	if err != nil {
		l.T.Fatal(err)
	}
	defer console.Close()
	_, err = term.MakeRaw(int(console.Fd())) // only the console of Wine may interpret keys
	for buffer := make([]byte, 4096); err == nil; {
		var n int
		n, err = console.Read(buffer)
		if shown += string(buffer[:n]); len(steps) > 0 && strings.Contains(shown, steps[0]) {
			_, err = console.WriteString(steps[1])
			steps = steps[2:]
		}
	}
	if err := cmd.Wait(); err != nil || len(steps) > 0 {
		l.T.Errorf("%s: %v, with the steps %q left, after %q", cmd, err, steps, shown)
	}
	return shown
}
