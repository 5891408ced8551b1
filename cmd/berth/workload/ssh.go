package workload

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/crypto/ssh"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
	"berth/model/process"
)

// sshDomain is the end of the host names of instances for OpenSSH's client, such as nb.berth.
const sshDomain = ".berth"

func sshCommand(a *cli.App) *cobra.Command {
	start := false
	c := &cobra.Command{
		Use:   "ssh [flags] INSTANCE [COMMAND [ARGUMENT...]]",
		Short: "Connect to a running instance with OpenSSH's client",
		Long: `Runs ssh, which connects to a running instance of any image. No key and no open port
are needed: the connection goes through berthd, with your login. A command runs without
a terminal, as with ssh.

berth ssh-config makes the same connection available to ssh, scp, rsync and editors by
name: ssh nb.berth.`,
		Example: `  berth ssh nb
  berth ssh nb nvidia-smi
  berth ssh -A -L 8080:localhost:8080 nb`,
		ValidArgsFunction: a.CompleteOne(cli.InstanceNames),
	}
	f := c.Flags()
	f.SetInterspersed(false)
	f.BoolVar(&start, "start", false, "start a stopped instance")
	sshArgs := addSSHFlags(f)
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cli.Usagef("berth ssh needs INSTANCE: berth ps shows them")
		}
		program, err := exec.LookPath("ssh")
		if err != nil {
			return cli.Usagef("this host has no ssh: install OpenSSH's client, or use berth shell %s", args[0])
		}
		options, err := sshOptions(a, start)
		if err != nil {
			return err
		}
		run := exec.CommandContext(c.Context(), program)
		for _, o := range options {
			run.Args = append(run.Args, "-o", o.name+"="+o.value)
		}
		run.Args = append(append(run.Args, sshArgs()...), args[0]+sshDomain)
		run.Args = append(run.Args, args[1:]...)
		run.Stdin, run.Stdout, run.Stderr = a.Stdin, a.Stdout, a.Stderr
		err = run.Run()
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() > 0 {
			return &cli.ProcessExitError{Code: exit.ExitCode()}
		}
		return err
	}
	return c
}

// addSSHFlags adds flags of ssh, with the same letters as in ssh. The returned function returns the flags that
// the user has set, as arguments for ssh.
func addSSHFlags(f *pflag.FlagSet) func() []string {
	own := pflag.NewFlagSet("ssh", pflag.ContinueOnError)
	own.BoolP("forward-agent", "A", false, "let programs of the instance use your SSH agent, for example for git push")
	own.BoolP("no-command", "N", false, "only forward ports")
	own.BoolP("no-terminal", "T", false, "no terminal")
	own.BoolP("terminal", "t", false, "a terminal also for a command")
	own.StringArrayP("local-forward", "L", nil, "forward a local port: PORT:HOST:PORT")
	own.StringArrayP("remote-forward", "R", nil, "forward a port of the instance to this host: PORT:HOST:PORT")
	own.StringArrayP("dynamic-forward", "D", nil, "run a SOCKS proxy into the instance on a local port")
	f.AddFlagSet(own)
	return func() (args []string) {
		own.VisitAll(func(flag *pflag.Flag) {
			if list, isList := flag.Value.(pflag.SliceValue); isList {
				for _, value := range list.GetSlice() {
					args = append(args, "-"+flag.Shorthand, value)
				}
			} else if flag.Value.String() == "true" {
				args = append(args, "-"+flag.Shorthand)
			}
		})
		return args
	}
}

func sshProxyCommand(a *cli.App) *cobra.Command {
	start := false
	c := &cobra.Command{
		Use:    "ssh-proxy HOST",
		Short:  "Connect standard input and output with SSH in an instance (for ssh's option ProxyCommand)",
		Hidden: true,
		RunE: func(c *cobra.Command, args []string) error {
			name, workspace, _ := strings.Cut(strings.TrimSuffix(args[0], sshDomain), ".")
			if workspace != "" {
				a.UseWorkspace(workspace)
			}
			return a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
				return connectSSH(c.Context(), a, cl, name, start)
			})(c, args)
		},
	}
	c.Flags().BoolVar(&start, "start", false, "start a stopped instance")
	return c
}

// startAfterStop starts an instance that has stopped or is stopping.
func startAfterStop(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) (*model.Instance, error) {
	if inst.Status == model.StatusRunning {
		if _, err := waitForInstance(ctx, a, cl, inst.ID, "stopped", defaultWait); err != nil {
			return nil, err
		}
	}
	return cl.StartInstance(ctx, inst.ID)
}

// connectSSH starts an SSH server in the container of an instance and connects the server with the standard
// streams.
func connectSSH(ctx context.Context, a *cli.App, cl *client.Client, name string, start bool) error {
	seed, err := sshHostSeed()
	if err != nil {
		return err
	}
	inst, err := cl.Instances.Get(ctx, name)
	if err != nil {
		return err
	}
	if start && inst.Desired == model.DesiredStopped {
		if inst, err = startAfterStop(ctx, a, cl, inst); err != nil {
			return err
		}
	}
	if inst.Status == model.StatusPending {
		if inst, err = waitForInstance(ctx, a, cl, inst.ID, "running", defaultWait); err != nil {
			return err
		}
	}
	code, err := cl.Exec(ctx, inst.ID, process.ExecSpec{SSH: true}, process.ExecStreams{
		Stdin: io.MultiReader(strings.NewReader(seed+"\n"), a.Stdin), Stdout: a.Stdout, Stderr: a.Stderr,
	})
	if ctx.Err() != nil { // ssh ends this command with SIGHUP after each connection
		return nil
	}
	if err == nil && code != 0 {
		err = &cli.ProcessExitError{Code: code}
	}
	return err
}

// The lines around the part of ~/.ssh/config that belongs to berth.
const (
	sshConfigBegin = "# The lines until the end of berth's part are written by: berth ssh-config"
	sshConfigEnd   = "# The end of berth's part"
)

func sshConfigCommand(a *cli.App) *cobra.Command {
	start, show := false, false
	c := &cobra.Command{
		Use:   "ssh-config",
		Short: "Let ssh, scp, rsync and editors connect to instances by name",
		Long: `Writes a part of ~/.ssh/config, so that ssh nb.berth connects to the instance nb, and
ssh nb.TEAM.berth to the instance nb of the workspace TEAM. This works for running
instances of any image, and for all programs that use ssh: scp, rsync, git, VS Code,
JetBrains Gateway, Ansible. No key and no open port are needed: the connection goes
through berthd, with your login.

The part also lists your instances, for editors that show a list of hosts. Run the command
again to add new instances to the list. ssh connects to new instances also without that.`,
		Example: `  berth ssh-config
  rsync -a data/ nb.berth:data/
  berth ssh-config --start      # a connection also starts a stopped instance`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			instances, err := cli.ListAll(c.Context(), cl.Instances, client.ListOptions{Mine: true, Kind: "interactive"})
			if err != nil {
				return err
			}
			options, err := sshOptions(a, start)
			if err != nil {
				return err
			}
			hosts := []string{"*" + sshDomain}
			for _, i := range instances {
				hosts = append(hosts, i.Name+sshDomain)
			}
			part := sshConfigPart(hosts, options)
			if show {
				_, err := io.WriteString(a.Stdout, part)
				return err
			}
			file, err := writeSSHConfig(part)
			if err != nil {
				return err
			}
			a.PrintNote("%s has the instances now: ssh NAME%s", file, sshDomain)
			return nil
		}),
	}
	c.Flags().BoolVar(&start, "start", false, "a connection starts a stopped instance")
	c.Flags().BoolVar(&show, "print", false, "only print the part")
	return c
}

// sshHostAlias is the name of all instances in the file of known hosts.
const sshHostAlias = "berth"

// sshOption is an option of OpenSSH's client.
type sshOption struct{ name, value string }

// sshOptions returns the options with which ssh reaches instances through berthd.
func sshOptions(a *cli.App, start bool) ([]sshOption, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	known, err := writeKnownHosts()
	if err != nil {
		return nil, err
	}
	proxy := append([]string{program}, a.ConnectionArgs()...)
	proxy = append(proxy, "ssh-proxy")
	if start {
		proxy = append(proxy, "--start")
	}
	for i, argument := range proxy {
		proxy[i] = strings.ReplaceAll(cli.ShellQuote(argument), "%", "%%")
	}
	return []sshOption{
		{"ProxyCommand", strings.Join(proxy, " ") + " -- '%h'"}, // quoted: a git repository can supply any host name
		{"HostKeyAlias", sshHostAlias},
		{"UserKnownHostsFile", `"` + known + `"`},
		{"StrictHostKeyChecking", "yes"},
		{"ServerAliveInterval", "30"},
	}, nil
}

func sshConfigPart(hosts []string, options []sshOption) string {
	var part strings.Builder
	fmt.Fprintf(&part, "%s\nHost %s\n", sshConfigBegin, strings.Join(hosts, " "))
	for _, o := range options {
		fmt.Fprintf(&part, "  %s %s\n", o.name, o.value)
	}
	// "Host *" ends berth's Host block, so that the options after it in the file apply to all hosts again.
	fmt.Fprintf(&part, "Host *\n%s\n", sshConfigEnd)
	return part.String()
}

// writeSSHConfig replaces berth's part of ~/.ssh/config, or puts the part before the rest of the file: ssh
// uses the first value of each option.
func writeSSHConfig(part string) (file string, err error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return "", err
	}
	file = filepath.Join(home, ".ssh", "config")
	if target, err := filepath.EvalSymlinks(file); err == nil {
		file = target // replace the target and keep the symbolic link
	}
	old, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	rest := string(old)
	before, owned, found := strings.Cut(rest, sshConfigBegin+"\n")
	if found {
		_, after, hasEnd := strings.Cut(owned, sshConfigEnd+"\n")
		if !hasEnd {
			return "", cli.Usagef("%s has the first line of berth's part, but not the last (%q): remove that part, then repeat the command", file, sshConfigEnd)
		}
		rest = before + after
	}
	return file, output.WritePrivate(file, []byte(part+rest))
}

func sshFile(name string) (string, error) {
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "berth", name), err
}

// sshHostSeed returns the Ed25519 seed of the SSH host key, in hexadecimal digits. The client sends the seed to the SSH
// server in the instance, so all instances have the same host key for this user. The first call creates the seed.
func sshHostSeed() (string, error) {
	file, err := sshFile("ssh_host_key")
	if err != nil {
		return "", fmt.Errorf("the host key of instances can't be saved: %w", err)
	}
	text, err := output.ReadOrCreate(file, func() string {
		seed := make([]byte, ed25519.SeedSize)
		_, _ = rand.Read(seed) // never fails
		return hex.EncodeToString(seed)
	})
	if err != nil {
		return "", fmt.Errorf("create the host key of instances: %w", err)
	}
	return text, nil
}

// writeKnownHosts writes the file of known hosts for ssh, with the host key of all instances, and returns the
// path of the file.
func writeKnownHosts() (file string, err error) {
	text, err := sshHostSeed()
	if err != nil {
		return "", err
	}
	seed, err := hex.DecodeString(text)
	if err != nil || len(seed) != ed25519.SeedSize {
		return "", errors.New("the file ssh_host_key in the directory of your logins is damaged: delete the file")
	}
	key, err := ssh.NewPublicKey(ed25519.NewKeyFromSeed(seed).Public())
	if err != nil {
		return "", err
	}
	if file, err = sshFile("ssh_known_hosts"); err != nil {
		return "", err
	}
	return file, output.WritePrivate(file, fmt.Appendf(nil, "%s %s", sshHostAlias, ssh.MarshalAuthorizedKey(key)))
}
