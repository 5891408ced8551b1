// Command realgpu is "make gpu-test": it starts a private berthd on this machine's NVIDIA GPUs, checks through the berth
// CLI what only a real card and driver can prove, and writes one report. Its tests run the same steps on a stub driver.
package main

import (
	"flag"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"berth/test/support/hosts"
)

func main() {
	o := options{out: os.Stdout, rack: hosts.Config{RealGPUs: true}, steps: steps, installedSocket: "/run/berth/berth.sock",
		stepTimeout: 4 * time.Minute, timeout: 20 * time.Minute}
	flag.StringVar(&o.rack.Bin, "bin", "bin", "directory with berthd, berth and berth-helper")
	flag.StringVar(&o.report, "report", "build/gpu-test.txt", "file to write the report to")
	chosen := flag.String("gpus", "", "indexes or UUIDs of the GPUs to test, separated by commas (default: all unused GPUs)")
	flag.Parse()
	o.chosen = strings.Fields(strings.ReplaceAll(*chosen, ",", " "))

	// Ctrl-C also kills the tee in "make gpu-test | tee", and the next line of output mustn't kill us before the cleanup.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	// Outside the terminal's process group, a second Ctrl-C can't reach the commands that clean up.
	o.onSignal = func() {
		signal.Ignore(syscall.SIGTTOU)
		_ = syscall.Setpgid(0, 0)
	}
	if !run(o) {
		os.Exit(1)
	}
}
