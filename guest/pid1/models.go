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

// linkTimeout limits how long a slow file server can delay the container's start.
const linkTimeout = 5 * time.Second

// RunWithModels links the models in shares, which are directories with shared Hugging Face caches, into the user's own
// cache. It then replaces this process with the command. It only returns after SIGTERM, or if the command can't run.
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
		return 128 + int(unix.SIGTERM) // the conventional exit code for a process killed by SIGTERM
	}

	if err != nil {
		fmt.Fprintln(os.Stderr, "berth: couldn't link some shared models into the Hugging Face cache, so they'll be downloaded on demand:", err)
	}
	return Exec(command)
}

// linkAsUser calls hubcache.Link with the user's permissions. It permanently changes its thread's credentials, so call
// it in a new goroutine. The thread then exits when the goroutine does.
func linkAsUser(cache string, shares []string) error {
	goruntime.LockOSThread()
	if err := DropCapabilities(); err != nil {
		return err
	}

	// Some images start as root and then switch to the owner of the home directory, who must be able to write to the
	// cache. So act as the owner of the cache's closest existing ancestor.
	var owner unix.Stat_t
	for dir := cache; ; dir = filepath.Dir(dir) {
		err := unix.Stat(dir, &owner)
		if err == nil || dir == filepath.Dir(dir) {
			break
		}
	}

	// These calls have no effect unless we're root.
	_ = unix.Setfsgid(int(owner.Gid))
	_ = unix.Setfsuid(int(owner.Uid))
	return hubcache.Link(cache, shares)
}
