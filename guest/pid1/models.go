package pid1

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	goruntime "runtime"
	"time"

	"golang.org/x/sys/unix"

	"berth/guest/hubcache"
)

// linkTimeout limits the delay of a start by a slow file server.
const linkTimeout = 5 * time.Second

// RunWithModels links the models of some shares into the user's Hugging Face cache, and replaces this process by the
// command. RunWithModels returns only after SIGTERM, or if the command can't run.
func RunWithModels(shares, command []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()

	result := make(chan error, 1)
	go func() { result <- linkAsUser(hubcache.Dir(), shares) }()
	var err error
	select {
	case err = <-result:
	case <-time.After(linkTimeout):
		err = errors.New("timed out reading the share")
	case <-ctx.Done():
	}

	if ctx.Err() != nil {
		return 128 + int(unix.SIGTERM)
	}

	if err != nil {
		fmt.Fprintln(os.Stderr, "berth: couldn't link some shared models into the Hugging Face cache, so they'll be downloaded on demand:", err)
	}
	return Exec(command)
}

// linkAsUser changes the rights of its thread, which ends with the goroutine.
func linkAsUser(cache string, shares []string) error {
	goruntime.LockOSThread()
	if err := DropCapabilities(); err != nil {
		return err
	}

	// Some images start as root and then become the owner of the home directory, who must be able to write to the cache.
	// For other users than root, the calls change nothing.
	var owner unix.Stat_t
	for dir := cache; unix.Stat(dir, &owner) != nil && dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
	}

	_, _ = unix.Setfsgid(int(owner.Gid)), unix.Setfsuid(int(owner.Uid))
	return hubcache.Link(cache, shares)
}
