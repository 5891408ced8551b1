// Package filecontainer gives users access to the files of finished runs. Those files are untrusted and can include
// links, devices and arbitrary names, so berth-helper accesses them from a file container, which has the run's disk and
// isolation but no GPU, network or user process. The container starts with the first request that needs it. Reading
// results usually doesn't (results.go).
package filecontainer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"berth/agent/code"
	"berth/agent/locks"
	"berth/agent/results"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
	"berth/runtime/resultfiles"
)

// Limits for file containers. The scheduler doesn't know file containers and nobody pays for them, so
// their resources are small.
const (
	maxContainers = 24 // on a node
	// maxPerUser limits the file containers on a node for one user across all workspaces, and maxPerWorkspace for all
	// members of a workspace, or of all workspaces that one user has created.
	maxPerUser      = 4
	maxPerWorkspace = 15
	cpuMilli        = 1000
	memoryMiB       = 256
	// idleTime is the time between the end of the last request and the end of the container.
	idleTime = 5 * time.Second
	// minOpenTime is the time that a user has to send the first request, even if other users wait for
	// a container.
	minOpenTime = time.Second
	// lockTimeout is how long a request waits for the end of the run that has used the disk.
	lockTimeout   = 30 * time.Second
	lockInterval  = 100 * time.Millisecond
	removeTimeout = time.Minute
	retryInterval = time.Second
)

const idPrefix = "files-"

// Errors for the users of a container that must end.
var (
	errClosed   = model.Errorf(model.CodeConflict, "volume became unavailable before the copy started").Advise("Try again")
	errMadeRoom = model.Errorf(model.CodeTooManyRequests, "too many concurrent file copies for stopped instances").Advise("Try again")
)

// ID returns the id of the file container of a volume.
func ID(volume string) string { return idPrefix + volume }

// IsFileContainer reports whether an id belongs to a file container.
func IsFileContainer(id string) bool { return strings.HasPrefix(id, idPrefix) }

// Config configures a Server. All fields are required.
type Config struct {
	Node    string // name of this node, for messages
	Runtime runtime.Runtime
	Volumes runtime.Volumes
	Locks   *locks.Table
	Code    *code.Store
	Packs   *results.Packs
	Log     *slog.Logger
	// CheckVolume returns an API error if a volume can't be opened now.
	CheckVolume func(volume string) error
	// Image returns the image of a disk if the host has it, and otherwise an empty image. Errors are API errors.
	Image func(ctx context.Context, disk *model.StoredDisk) (runtime.Image, error)
	// ClusterID returns the id of the cluster.
	ClusterID func() string
	// Released is called when a volume is unmounted and unlocked.
	Released func(ctx context.Context, volume string)
}

// Server starts and ends the file containers of one host. All methods are safe for concurrent use.
type Server struct {
	cfg       Config
	postponed sync.Map // id → *model.StoredDisk that Open hasn't mounted

	mu         sync.Mutex
	ctx        context.Context // of Run; nil before and after Run
	group      sync.WaitGroup
	reads      map[string]int                     // calls of ReadResults in progress, by id
	containers map[string]*container              // by id
	unpacking  map[string]context.CancelCauseFunc // ends a call of Unpack, by id of its container
}

type container struct {
	id      string
	disk    model.StoredDisk
	ctx     context.Context // ends when the container accepts no more requests; the cause is the error for its users
	end     context.CancelCauseFunc
	opened  chan struct{} // closed when the volume is mounted, or ctx has ended
	dir     string        // of the mounted volume; valid after opened is closed
	started chan struct{} // closed when the container is running, or ctx has ended
	gone    chan struct{} // closed when the container is deleted and the volume is unlocked

	needed     atomic.Bool   // a request has asked for the container, not just the mounted volume
	wake       chan struct{} // tells serve about needed
	unanswered atomic.Int32  // calls of open, minus the requests that ReadResults has answered
	results    func() (*resultfiles.Tree, error)

	mounting sync.Mutex // keeps ReserveSpace from mounting a volume that is released

	// Guarded by Server.mu.
	requests int       // in progress
	opening  int       // calls that wait for the mount or the start
	lastUse  time.Time // the latest end of a request or of a call of Open
}

// unusedFor returns the time since the last use. A start can take minutes, for example with a check of the file system, so a
// container is in use while Open waits. The caller holds Server.mu.
func (c *container) unusedFor() time.Duration {
	if c.requests+c.opening > 0 {
		return 0
	}
	return time.Since(c.lastUse)
}

// New returns a Server. Its containers live only during Run.
func New(cfg Config) *Server {
	return &Server{
		cfg:        cfg,
		reads:      map[string]int{},
		containers: map[string]*container{},
		unpacking:  map[string]context.CancelCauseFunc{},
	}
}

// Run returns when ctx has ended and all file containers are gone.
func (s *Server) Run(ctx context.Context) {
	s.mu.Lock()
	s.ctx = ctx
	s.mu.Unlock()
	<-ctx.Done()
	s.mu.Lock()
	s.ctx = nil
	s.mu.Unlock()
	s.group.Wait()
}

// Open makes a disk available to Use and ReadResults, and returns its id. The disk is closed some seconds after its
// last request, or at once when a run needs it.
func (s *Server) Open(ctx context.Context, disk model.StoredDisk) (id string, err error) {
	if err = s.cfg.CheckVolume(disk.Volume); err == nil && !s.postpone(ctx, disk) {
		_, err = s.open(ctx, disk)
	}
	return ID(disk.Volume), err
}

// open mounts a disk, unless it's open already.
func (s *Server) open(ctx context.Context, disk model.StoredDisk) (*container, error) {
	if err := s.cfg.CheckVolume(disk.Volume); err != nil {
		return nil, err
	}

	for {
		c, retryAfter, err := s.findOrStart(disk)
		if err != nil {
			return nil, err
		}
		if c != nil {
			c.unanswered.Add(1)
			return c, s.await(ctx, c, c.opened)
		}

		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-retryAfter:
		}
	}
}

// await waits for c.opened or c.started. The caller has incremented c.opening.
func (s *Server) await(ctx context.Context, c *container, ready <-chan struct{}) error {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.opening--
		c.lastUse = time.Now()
	}()

	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-ready:
		return context.Cause(c.ctx)
	}
}

// findOrStart returns the container of a disk, for which the caller must call await. If another container must
// end first, c is nil: the caller waits until retryAfter is closed, and repeats the call.
func (s *Server) findOrStart(disk model.StoredDisk) (c *container, retryAfter <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if c := s.containers[ID(disk.Volume)]; c != nil {
		if c.ctx.Err() != nil {
			return nil, c.gone, nil
		}
		c.opening++
		return c, nil, nil
	}
	if s.ctx == nil || s.ctx.Err() != nil {
		return nil, nil, model.Errorf(model.CodeUnavailable, "node %s is starting or stopping", s.cfg.Node).Advise("Try again shortly")
	}

	if retryAfter, err := s.makeRoom(&disk); retryAfter != nil || err != nil {
		return nil, retryAfter, err
	}
	return s.startContainer(disk), nil, nil
}

// startContainer starts the goroutine of a new container. The caller holds mu.
func (s *Server) startContainer(disk model.StoredDisk) *container {
	c := &container{id: ID(disk.Volume), disk: disk, opened: make(chan struct{}), gone: make(chan struct{}), opening: 1}
	c.started, c.wake, c.results = make(chan struct{}), make(chan struct{}, 1), c.scanOnce()
	c.ctx, c.end = context.WithCancelCause(s.ctx)
	s.containers[c.id] = c
	s.group.Go(func() { s.serve(c) })
	return c
}

// makeRoom checks whether the container of a disk may start on this host. At the limit of a user or workspace, makeRoom
// ends the container of the same user or workspace that was unused for the longest time. If retryAfter isn't nil, the
// caller waits until retryAfter is closed, and repeats the call. The caller holds mu.
func (s *Server) makeRoom(disk *model.StoredDisk) (retryAfter <-chan struct{}, err error) {
	count, unused := s.containersOf(disk, sameUser)
	limit := maxPerUser
	whose := "per user"
	if count < limit {
		count, unused = s.containersOf(disk, sameWorkspace)
		limit = maxPerWorkspace
		whose = "per workspace"
	}

	switch {
	case count < limit && len(s.containers) < maxContainers:
		return nil, nil
	case unused == nil:
		return nil, model.Errorf(model.CodeTooManyRequests,
			"node %s is already copying files for too many stopped instances (max %d %s)", s.cfg.Node, limit, whose).
			Advise("Try again when another copy finishes")
	}

	done := unused.opening == 0 && unused.unanswered.Load() <= 0 && !unused.needed.Load()
	if left := minOpenTime - unused.unusedFor(); left > 0 && !done {
		timeout := make(chan struct{})
		time.AfterFunc(left, func() { close(timeout) })
		return timeout, nil
	}

	unused.end(errMadeRoom)
	return unused.gone, nil
}

// containersOf returns how many containers count against the same limit as disk. unused is the least
// recently used of these containers that has no request in progress, or nil. The caller holds mu.
func (s *Server) containersOf(disk *model.StoredDisk, shareLimit func(a, b *model.StoredDisk) bool) (count int, unused *container) {
	for _, c := range s.containers {
		if !shareLimit(&c.disk, disk) {
			continue
		}
		count++
		if c.requests == 0 && (unused == nil || c.unusedFor() > unused.unusedFor()) {
			unused = c
		}
	}
	return count, unused
}

// sameUser reports whether two disks count for the same user. The readers of results don't use up the limit of the owner.
func sameUser(a, b *model.StoredDisk) bool {
	return a.Owner != "" && cmp.Or(a.Reader, a.Owner) == cmp.Or(b.Reader, b.Owner)
}

// sameWorkspace reports whether two disks belong to the same workspace, or to workspaces that the same user has created.
func sameWorkspace(a, b *model.StoredDisk) bool {
	return a.Workspace == b.Workspace || a.LimitOwner != "" && a.LimitOwner == b.LimitOwner
}

// serve mounts a disk, starts its container if that's needed, waits until it must end, and removes it.
func (s *Server) serve(c *container) {
	if err := s.mount(c); err != nil {
		c.end(err)
	}

	close(c.opened)
	for s.endIfIdle(c); c.ctx.Err() == nil && !c.needed.Load(); s.endIfIdle(c) {
		retry.Sleep(c.ctx, idleTime, c.wake)
	}

	if c.ctx.Err() == nil {
		if err := s.start(c); err != nil {
			c.end(err)
		}
	}

	close(c.started)
	for s.endIfIdle(c); c.ctx.Err() == nil; s.endIfIdle(c) {
		retry.Sleep(c.ctx, idleTime, nil)
	}

	s.remove(c)
	s.mu.Lock()
	delete(s.containers, c.id)
	s.mu.Unlock()
	close(c.gone)
}

// endIfIdle begins the end of a container that had no request for idleTime.
func (s *Server) endIfIdle(c *container) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.unusedFor() >= idleTime {
		c.end(errClosed)
	}
}

// Use calls work, which sends a request to the container with the id. A file container stays open until
// work has returned. If the file container must end earlier, the context of work ends, and the error of Use
// is the reason. For all other containers Use only calls work.
func (s *Server) Use(ctx context.Context, id string, work func(context.Context) error) error {
	if !IsFileContainer(id) {
		return work(ctx)
	}

	c, err := s.find(ctx, id)
	if err != nil {
		return err
	}

	s.mu.Lock()
	c.opening++
	s.mu.Unlock()

	c.needed.Store(true)
	retry.Notify(c.wake)
	if err := s.await(ctx, c, c.started); err != nil {
		return err
	}
	return s.request(ctx, c, work)
}

// find returns the disk with an id from Open, and mounts it if Open has postponed that.
func (s *Server) find(ctx context.Context, id string) (*container, error) {
	if disk := s.postponedDisk(id); disk != nil {
		return s.open(ctx, *disk)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.containers[id]; c != nil && c.ctx.Err() == nil {
		return c, nil
	}
	return nil, errClosed
}

// request keeps a disk open during work.
func (s *Server) request(ctx context.Context, c *container, work func(context.Context) error) error {
	s.mu.Lock()
	c.requests++
	s.mu.Unlock()

	workCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()

	err := work(workCtx)
	s.mu.Lock()
	defer s.mu.Unlock()

	c.requests--
	c.lastUse = time.Now()
	if err != nil && ctx.Err() == nil && c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	return err
}

// IsOpen reports whether a file container accepts requests.
func (s *Server) IsOpen(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.containers[id]
	return c != nil && c.ctx.Err() == nil
}

// Close begins the end of a file container, whose users get the error why. Close returns false if no file container has
// this id.
func (s *Server) Close(id string, why error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.containers[id]
	if c != nil {
		c.end(why)
	}
	return c != nil
}

// CloseAll begins the end of all file containers, including those that unpack uploaded files (Unpack).
func (s *Server) CloseAll(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, end := range s.unpacking {
		end(why)
	}
	for _, c := range s.containers {
		c.end(why)
	}
}

// RemoveLeftovers removes the file containers that an earlier daemon has left, and returns all other
// containers of the list.
func (s *Server) RemoveLeftovers(ctx context.Context, list []runtime.Container) ([]runtime.Container, error) {
	var others []runtime.Container
	var errs []error
	for _, c := range list {
		if !IsFileContainer(c.ID) {
			others = append(others, c)
			continue
		}

		s.mu.Lock()
		known := s.containers[c.ID] != nil || s.unpacking[c.ID] != nil
		s.mu.Unlock()

		if !known {
			errs = append(errs, s.deleteContainer(ctx, c.ID))
		}
	}

	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("remove leftover file access containers: %w", err)
	}
	return others, nil
}
