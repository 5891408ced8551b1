package gangssh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	goruntime "runtime"
	"runtime/debug"

	"golang.org/x/sys/unix"

	"berth/guest/pid1"
	"berth/guest/sshd"
)

// startGangServer starts `berth-helper sshd --gang` (see RunServer) as a child with only the user's privileges. It
// opens the port itself and passes the socket to the child, so the port accepts connections as soon as it returns.
func startGangServer(port string) error {
	listener, err := sshd.Listen(port)
	if err != nil {
		return err
	}
	defer listener.Close()

	socket, err := listener.(*net.TCPListener).File()
	if err != nil {
		return err
	}
	defer socket.Close()

	cmd := exec.Command(os.Args[0], "sshd", "--gang") // #nosec G204 -- this program
	cmd.ExtraFiles = []*os.File{socket}
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}

	started := make(chan error)
	go func() {
		// Capabilities are per thread. Leave this thread locked, so that no other goroutine ever runs on it.
		goruntime.LockOSThread()
		if err := pid1.DropCapabilities(); err != nil {
			started <- err
			return
		}
		started <- cmd.Start()
	}()
	return <-started
}

// RunServer serves SSH to the other containers of a distributed job (gang) until SIGTERM. File descriptor 3 is the
// listening socket.
func RunServer() error {
	debug.SetGCPercent(20) // saves memory: the server is idle most of the time
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT, unix.SIGHUP)
	defer stop()

	secret := os.Getenv(gangSecretVariable)
	if secret == "" {
		return fmt.Errorf("%s isn't set", gangSecretVariable)
	}
	_ = os.Unsetenv(gangSecretVariable) // hides the secret from sessions, and can't fail

	socket := os.NewFile(3, "socket")
	listener, err := net.FileListener(socket)
	if err := errors.Join(err, socket.Close()); err != nil {
		return err
	}

	host := signerOf(gangKey(secret, hostRole))
	client := signerOf(gangKey(secret, clientRole))
	return sshd.ServeKey(ctx, listener, host, client.PublicKey(), maxGangLogins)
}
