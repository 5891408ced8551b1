package attacks

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"berth/cmd/berth/input"
	"berth/internal/retry"
	"berth/model"
	"berth/test/support/daemon"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

// TestSecretsInArguments reads the command lines and the environments of commands as the user nobody, after the
// commands have got a secret.
func TestSecretsInArguments(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	address := ports.Reserve(t)
	d := daemon.New(t, "--tls-listen", address)
	d.Up()
	token := strings.TrimSpace(d.Run("admin", "cluster", "token", "create"))
	key := strings.TrimSpace(d.Run("key", "create", "--admin"))
	api := filepath.Join(filepath.Dir(d.Socket()), "api.sock")
	join := []string{"join", "--config", "/dev/null", "--data-dir", t.TempDir(), "--name", "host-2"}
	for _, c := range []struct {
		program, secret string
		args            []string
		env             string
	}{
		{program: "berthd", secret: token, args: append(slices.Clone(join), address)},
		{program: "berth", secret: key, args: []string{"login", "--socket", api}},
		{program: "berth", secret: "hf_secret", args: []string{"secret", "set", "HF_TOKEN"}},
		{program: "berth", secret: "registry_secret", args: []string{"admin", "registry", "login", "ghcr.io", "-u", "anna", "--password-stdin"}},
		{program: "berth", secret: key, args: []string{"secret", "set", "WITH_KEY", "--socket", api}, env: "BERTH_TOKEN=" + key},
	} {
		cmd := exec.CommandContext(t.Context(), daemon.Binary(c.program), c.args...)
		cmd.Env = append(os.Environ(), "BERTH_SOCKET="+d.Socket(), "XDG_CONFIG_HOME="+t.TempDir(), c.env)
		var said strings.Builder
		cmd.Stdout, cmd.Stderr = &said, &said
		stdin, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(stdin, c.secret+"\n"); err != nil {
			t.Error(err)
		}

		// Start returns during the exec, when the kernel may not have set up the command line yet.
		var seen string
		retry.Poll(t.Context(), 10*time.Millisecond, time.Minute, func() bool {
			seen, err = readAsNobody(t.Context(), cmd.Process.Pid, "cmdline")
			return err != nil || seen != ""
		})
		if err != nil || !strings.Contains(seen, c.args[0]) || strings.Contains(seen, c.secret) {
			t.Errorf("%s %s: nobody reads the command line %q: %v", c.program, c.args[0], seen, err)
		}
		if seen, err := readAsNobody(t.Context(), cmd.Process.Pid, "environ"); err == nil {
			t.Errorf("%s %s: nobody reads the environment %q", c.program, c.args[0], seen)
		}
		_ = stdin.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s %s: %v: %s", c.program, c.args[0], err, said.String())
		}
	}
}

// readAsNobody reads a file of a process as a user without rights.
func readAsNobody(ctx context.Context, pid int, file string) (string, error) {
	cmd := exec.CommandContext(ctx, "cat", filepath.Join("/proc", strconv.Itoa(pid), file))
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	text, err := cmd.Output()
	return string(text), err
}

// TestJoinLines pastes the lines that berth admin cluster token create prints on a terminal into a shell.
func TestJoinLines(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t, "--tls-listen", ports.Reserve(t))
	d.Up()
	create := d.BerthCommand(t.Context(), "admin", "cluster", "token", "create")
	terminal := exec.CommandContext(t.Context(), "script", "-qec", strings.Join(create.Args, " "), "/dev/null")
	terminal.Env = create.Env
	printed, err := terminal.Output()
	if err != nil {
		t.Fatal(err)
	}
	text := strings.ReplaceAll(string(printed), "\r", "")
	from, to := strings.Index(text, "\nberthd join "), strings.Index(text, "\nEND\n")
	if from < 0 || to < from {
		t.Fatalf("there are no lines for a shell in\n%s", text)
	}
	shell := exec.CommandContext(t.Context(), "sh")
	shell.Stdin = strings.NewReader(text[from : to+len("\nEND\n")])
	shell.Env = append(os.Environ(), "PATH="+filepath.Dir(daemon.Binary("berthd"))+":"+os.Getenv("PATH"), "BERTH_DATA_DIR="+t.TempDir(), "BERTH_NAME=host-2")
	if out, err := shell.CombinedOutput(); err != nil || !strings.Contains(string(out), "Joined cluster berth as a worker") {
		t.Errorf("the shell says %s: %v", out, err)
	}
	if said := d.Run("admin", "cluster", "token", "ls"); !strings.Contains(said, "host-2 from 127.0.0.1") {
		t.Errorf("berth admin cluster token ls doesn't say from where the host joined:\n%s", said)
	}
}

// TestSecretsOfTemplates runs the commands of all templates that have secrets with stand-ins for their programs, and
// requires that no program gets the secret as an argument.
func TestSecretsOfTemplates(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	const secret = "opensesame"
	examples, err := filepath.Glob("../../docs/examples/*.yaml")
	if err != nil {
		t.Fatal(err)
	}
	own, err := filepath.Glob("../../packaging/templates/*.json")
	if err != nil {
		t.Fatal(err)
	}
	tested := 0
	for _, file := range append(examples, own...) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var template model.Template
		if _, err := input.Read(file, text, &template); err != nil {
			continue // the file isn't a template
		}
		if !slices.ContainsFunc(template.Variables, func(v model.Variable) bool { return v.Type == model.VarSecret }) {
			continue
		}
		tested++
		spec, _, secrets, err := template.Render(nil, func() string { return secret })
		if err != nil {
			t.Fatal(err)
		}
		if said := runWithStandIns(t, &spec, secrets); !strings.Contains(said, "--port") || strings.Contains(said, secret) {
			t.Errorf("%s starts %q", file, said)
		}
	}
	if tested < 2 {
		t.Errorf("only %d templates with secrets were found", tested)
	}
}

// runWithStandIns runs the command of a container, and returns the arguments of the programs that it starts.
func runWithStandIns(t *testing.T, spec *model.RunSpec, secrets map[string]model.Secret) string {
	t.Helper()
	dir := t.TempDir()
	log := filepath.Join(dir, "arguments")
	for _, program := range []string{"jupyter", "marimo"} {
		if err := os.WriteFile(filepath.Join(dir, program), []byte("#!/bin/sh\necho \"$0 $*\" >>"+log+"\n"), 0o700); err != nil { // #nosec G306 -- a program
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	command := strings.Split(strings.ReplaceAll(strings.Join(spec.Command, "\x00"), "/workspace", dir), "\x00")
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	if !strings.Contains(command[0], "sh") {
		cmd = exec.CommandContext(ctx, filepath.Join(dir, command[0]), command[1:]...)
	}
	cmd.Env = []string{"PATH=" + dir + ":/usr/bin:/bin", "HOME=" + dir}
	for _, e := range spec.Env {
		value := e.Value
		for name, secret := range secrets {
			value = strings.ReplaceAll(value, "${"+name+"}", secret.Reveal())
		}
		cmd.Env = append(cmd.Env, e.Name+"="+value)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%q: %v: %s", command, err, out)
	}
	said, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	return string(said)
}
