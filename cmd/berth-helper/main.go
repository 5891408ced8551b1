// Command berth-helper is a small static binary that runs in or alongside containers. It has several roles:
//
//   - init: a container's PID 1
//   - driver: registers the GPU driver with the dynamic loader, then execs PID 1
//   - models: links shared models into the Hugging Face cache, then execs PID 1
//   - gang: sets up SSH between the containers (ranks) of a distributed job (gang), then execs PID 1
//   - setup: runs the setup steps of a project's berth.yaml as PID 1
//   - restore: puts back the files that those steps built, then execs PID 1
//   - cd: changes to a subdirectory, then execs PID 1
//   - log: writes container output; started by containerd's shim
//   - activate: restores the container's environment after an entrypoint or a shell's startup files changed it
//   - guard: enforces run deadlines (package guard)
//   - layer: reads a container's changes for a saved image; started by berthd (package layerdiff)
//   - find-secrets: scans a volume before a transfer; started by berthd (package layerdiff)
//   - pause, list, tar-out, tar-results, tar-part, tar-in, sshd, ssh: tools for images that don't have them
//   - terminal, terminal-holder: a web UI terminal that survives disconnects
//   - sh, user, diagnose: tasks that need a running container's files, because berthd never reads those itself
//
// None of them requires berthd or containerd to be running.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"berth/guest/activate"
	"berth/guest/gangssh"
	"berth/guest/pid1"
	"berth/guest/setup"
	"berth/guest/sshd"
	"berth/guest/terminal"
	"berth/runtime/containerd/layerdiff"
	"berth/runtime/diagnose"
	"berth/runtime/logwriter"
)

// version is set by the linker.
var version = "dev"

const usage = `usage:
  berth-helper init [--stop-signal NUMBER] [--entrypoint WORDS] -- COMMAND [ARGUMENT...]
                                               run a command as PID 1
  berth-helper driver DIR[:DIR] -- COMMAND [ARGUMENT...]
                                               add the GPU driver libraries to the dynamic loader
                                               config, then exec the command
  berth-helper models DIR... -- COMMAND [ARGUMENT...]
                                               link shared Hugging Face caches into the user's
                                               cache, then exec the command
  berth-helper gang --port N [--launcher] -- COMMAND [ARGUMENT...]
                                               set up SSH between a gang's ranks, then exec the
                                               command (--launcher waits for all ranks first)
  berth-helper setup ROOT_SCRIPT SCRIPT [INPUT...]
                                               run a project's setup and record the files it uses
  berth-helper restore DIR -- COMMAND [ARGUMENT...]
                                               restore the setup's files in DIR, then exec the command
  berth-helper cd DIR -- COMMAND [ARGUMENT...] exec the command in a subdirectory
  berth-helper log MAXBYTES:FILE               write fd 3 and fd 4 to a size-capped file
  berth-helper activate [-- COMMAND...]        exec the command in the container's environment, or
                                               print shell commands that activate it
  berth-helper pause [NOTE]                    wait for SIGTERM or SIGINT
  berth-helper sh [ARGUMENT...]                run bash, falling back to sh
  berth-helper user USER[:GROUP]               print user details as JSON
  berth-helper diagnose CODE COMMAND...        explain a command's exit code
  berth-helper list PATH                       list a file or directory as JSON
  berth-helper tar-out PATH                    write a file or directory to stdout as a tar archive
  berth-helper tar-in DIR                      extract a tar archive from stdin into DIR
  berth-helper sshd --port N --dir DIR         run an SSH server for the keys in $BERTH_SSH_KEY and
                                               the file $BERTH_AUTHORIZED_KEYS
  berth-helper sshd --gang                     run an SSH server for a gang's ranks on socket fd 3
  berth-helper ssh                             serve one SSH connection on stdin and stdout
  berth-helper terminal NAME [COMMAND...]      attach to a persistent terminal, starting COMMAND if
                                               it's new; without COMMAND, close the terminal
  berth-helper guard --dir D --socket S [--daemon]
                                               kill runs that reach their deadline
  berth-helper layer REQUEST                   write a container's changes to stdout as an image layer
  berth-helper find-secrets DIR                scan files for the secret fingerprints on stdin
  berth-helper version`

func main() {
	os.Exit(run(os.Args[1:]))
}

// run runs a subcommand and returns its exit code. It handles the subcommands that take part in starting a container,
// and leaves the rest, including invalid arguments, to runTool.
func run(args []string) int {
	switch {
	case len(args) > 1 && args[0] == "init":
		if parsed, ok := pid1.ParseArgs(args[1:]); ok {
			return pid1.Run(parsed)
		}
	case len(args) > 3 && args[0] == "driver" && args[2] == "--":
		return pid1.RunWithDriver(filepath.SplitList(args[1]), args[3:])
	case len(args) > 3 && args[0] == "models":
		// Leave out the last argument, because a command must follow the "--".
		end := slices.Index(args[:len(args)-1], "--")
		if end > 0 {
			return pid1.RunWithModels(args[1:end], args[end+1:])
		}
	case len(args) > 1 && args[0] == "gang":
		if g, ok := gangssh.ParseArgs(args[1:]); ok {
			return gangssh.Run(g)
		}
	case len(args) > 2 && args[0] == "setup":
		return setup.Run(args[1], args[2], args[3:])
	case len(args) > 3 && args[0] == "restore" && args[2] == "--":
		if err := setup.Restore(args[1]); err != nil {
			return printError(err)
		}
		return pid1.Exec(args[3:])
	case len(args) > 3 && args[0] == "cd" && args[2] == "--":
		return pid1.RunInSubdirectory(args[1], args[3:])
	case len(args) == 2 && args[0] == "log":
		return logwriter.Run(args[1])
	case len(args) > 2 && args[0] == "activate" && args[1] == "--":
		activate.Apply()
		return pid1.Exec(args[2:])
	}
	return runTool(args)
}

// runTool runs the subcommands that aren't part of starting a container. It prints the usage if none matches.
func runTool(args []string) int {
	switch {
	case len(args) == 1 && args[0] == "pause":
		return pid1.Pause("waiting for SIGTERM")
	case len(args) == 2 && args[0] == "pause":
		return pid1.Pause(args[1])
	case len(args) > 0 && args[0] == "sh":
		return runShell(args[1:])
	case len(args) == 1 && args[0] == "activate":
		fmt.Print(activate.Script())
		return 0
	case len(args) == 2 && args[0] == "user":
		return runUser(args[1])
	case len(args) > 2 && args[0] == "diagnose":
		if code, err := strconv.Atoi(args[1]); err == nil {
			fmt.Println(diagnose.Explain(args[2:], code))
			return 0
		}
	case len(args) == 2 && args[0] == "list":
		return printError(runList(args[1], os.Stdout))
	case len(args) == 2 && args[0] == "tar-out":
		return runTarOut(args[1], os.Stdout)
	case len(args) == 2 && args[0] == "tar-results":
		return runTarResults(args[1], os.Stdin, os.Stdout)
	case len(args) == 2 && args[0] == "tar-part":
		return runTarPart(args[1], os.Stdin, os.Stdout)
	case len(args) == 2 && args[0] == "tar-in":
		return printTarInError(runTarIn(args[1], os.Stdin, os.Stdout))
	case len(args) == 5 && args[0] == "sshd" && args[1] == "--port" && args[3] == "--dir":
		return runSSHD(args[2], args[4])
	case len(args) == 2 && args[0] == "sshd" && args[1] == "--gang":
		return printError(gangssh.RunServer())
	case len(args) == 1 && args[0] == "ssh":
		return printError(sshd.ServeStdio())
	case len(args) == 2 && args[0] == "terminal":
		return printError(terminal.End(args[1]))
	case len(args) > 2 && args[0] == "terminal":
		return printError(terminal.Run(args[1], args[2:]))
	case len(args) > 3 && args[0] == "terminal-holder":
		return printError(terminal.RunHolder(args[1], args[2], args[3:]))
	case len(args) > 1 && args[0] == "guard":
		return printError(runGuard(args[1:]))
	case len(args) == 2 && args[0] == "layer":
		return printError(layerdiff.Run(args[1]))
	case len(args) == 2 && args[0] == "find-secrets":
		return printError(layerdiff.RunFindSecrets(args[1]))
	case len(args) == 1 && args[0] == "version":
		fmt.Println(version)
		return 0
	}

	fmt.Fprintln(os.Stderr, usage)
	return 2
}

func runSSHD(port, dir string) int {
	number, err := strconv.Atoi(port)
	if err != nil || number < 0 || number > 65535 {
		fmt.Fprintf(os.Stderr, "berth-helper sshd: invalid port %q\n", port)
		return 2
	}
	return printError(sshd.Serve(port, dir))
}

// printError prints err to stderr and returns the exit code 1. If err is nil, it only returns 0.
func printError(err error) int {
	if err == nil {
		return 0
	}
	fmt.Fprintln(os.Stderr, err)
	return 1
}
