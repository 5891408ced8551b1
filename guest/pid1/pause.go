package pid1

import (
	"fmt"
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
)

// Pause prints a note and waits for SIGTERM or SIGINT. It keeps a container running that has no other program to run.
// As PID 1, it also reaps orphaned processes.
func Pause(note string) int {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, unix.SIGTERM, unix.SIGINT, unix.SIGCHLD)
	fmt.Println("berth:", note)

	for <-signals == unix.SIGCHLD {
		ignore := func(int, unix.WaitStatus) {}
		reap(ignore, ignore)
	}
	return 0
}
