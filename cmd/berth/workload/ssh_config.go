package workload

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/platform"
)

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
	proxy := append([]string{filepath.ToSlash(program)}, a.ConnectionArgs()...)
	proxy = append(proxy, "ssh-proxy")
	if start {
		proxy = append(proxy, "--start")
	}
	return []sshOption{
		{"ProxyCommand", proxyCommand(proxy)},
		{"HostKeyAlias", sshHostAlias},
		{"UserKnownHostsFile", `"` + escapeSSHTokens(filepath.ToSlash(known)) + `"`},
		{"StrictHostKeyChecking", "yes"},
		{"ServerAliveInterval", "30"},
	}, nil
}

// proxyCommand returns a command line that ends with the name of the host. On Windows, the ssh of the system starts the
// line without a shell, and the ssh of Git uses sh: both understand double quotes.
func proxyCommand(args []string) string {
	quote := cli.ShellQuote
	if platform.IsWindows {
		quote = func(argument string) string { return `"` + strings.ReplaceAll(argument, `"`, `\"`) + `"` }
	}
	return escapeSSHTokens(strings.Join(output.Map(args, quote), " ")) + " -- '%h'" // quoted: a git repository can supply any host name
}

func escapeSSHTokens(text string) string { return strings.ReplaceAll(text, "%", "%%") }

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
	if target, err := platform.ResolveLinks(file); err == nil {
		file = target // replace the target and keep the symbolic link
	}
	old, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	rest := strings.ReplaceAll(strings.TrimPrefix(string(old), "\uFEFF"), "\r\n", "\n") // as editors on Windows may save the file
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
