// Package filecontainer gives users access to the files of finished runs. Those files are untrusted and can include
// links, devices and arbitrary names, so the berth-helper program accesses them from inside a file container. A file
// container has the run's disk (its volume) and isolation, but no GPU, network or user process.
//
// A caller first opens a disk with Server.Open, and then sends requests with Server.Use or Server.ReadResults. The
// container starts with the first request that needs it, and is removed after a few idle seconds. Reading a job's
// results usually needs no container (see results.go).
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

// Limits for file containers. They get few resources, because the scheduler doesn't know about them and nobody pays
// for them.
const (
	maxContainers = 24 // per node
	// maxPerUser limits one user's file containers on a node, across all workspaces.
	maxPerUser = 4
	// maxPerWorkspace limits a workspace's file containers on a node. Workspaces created by the same user share one
	// limit.
	maxPerWorkspace = 15

	cpuMilli  = 1000
	memoryMiB = 256
)

const (
	// idleTime is how long a container stays open after its last request.
	idleTime = 5 * time.Second
	// minOpenTime is how long a user has to send the first request, even if others are waiting for a container.
	minOpenTime = time.Second
	// lockTimeout is how long a request waits for the disk's last run to release it. That takes minutes if the run
	// has written very many files, so this is as long as the agent allows for it.
	lockTimeout   = 10 * time.Minute
	lockInterval  = 100 * time.Millisecond
	removeTimeout = time.Minute
	retryInterval = time.Second
)

const idPrefix = "files-"

// Errors for requests whose container has been closed.
var (
	errClosed = model.Errorf(model.CodeConflict, "volume became unavailable before the copy started").
			Advise("Try again")
	errEvicted = model.Errorf(model.CodeTooManyRequests, "too many concurrent file copies for stopped instances").
			Advise("Try again")
)

// ID returns the ID of a volume's file container.
func ID(volume string) string { return idPrefix + volume }

// VolumeOf is the inverse of ID. ok is false if id isn't the ID of a file container.
func VolumeOf(id string) (volume string, ok bool) { return strings.CutPrefix(id, idPrefix) }

// IsFileContainer reports whether id is the ID of a file container.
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
	// Image returns the disk's image if the node has it, and an empty image otherwise. It returns API errors.
	Image func(ctx context.Context, disk *model.StoredDisk) (runtime.Image, error)
	// ClusterID returns the cluster's ID.
	ClusterID func() string
	// Mounted is called after a volume has been locked and mounted at dir, before anything reads it.
	Mounted func(ctx context.Context, volume, dir string)
	// Released is called after a volume has been unmounted and unlocked.
	Released func(ctx context.Context, volume string)
}

// Server starts and stops one node's file containers. It's safe for concurrent use.
type Server struct {
	cfg Config
	// postponed holds the disks that Open accepted but didn't mount, because the node has a copy of their results that
	// may be all that the caller needs. It maps container IDs to *model.StoredDisk values.
	postponed sync.Map

	mu         sync.Mutex
	ctx        context.Context // set only while Run is running
	group      sync.WaitGroup
	reads      map[string]int                     // ReadResults calls in progress, keyed by container ID
	containers map[string]*container              // keyed by container ID
	unpacking  map[string]context.CancelCauseFunc // cancels an Unpack call, keyed by container ID
}

// A container is an open disk. Its volume is mounted right away, but the runtime's container is started only if a
// request needs it.
//
// Server.serve takes it through three stages, and closes a channel after each: mounted, started and gone. Calling end
// makes serve skip ahead to the removal, but it still closes all three. So after waiting for mounted or started, check
// ctx to see whether that stage succeeded.
type container struct {
	id   string
	disk model.StoredDisk
	// ctx is canceled when the container stops accepting requests. Requests then fail with its cause.
	ctx     context.Context
	end     context.CancelCauseFunc // closes the container by canceling ctx
	mounted chan struct{}           // closed once the volume is mounted or ctx is done
	dir     string                  // the volume's mount point, valid once mounted is closed
	started chan struct{}           // closed once the container is running or ctx is done
	gone    chan struct{}           // closed once the container is deleted and the volume is unlocked

	// needsStart is set when a request needs the running container and not just the mounted volume.
	needsStart atomic.Bool
	// wake tells serve that needsStart has been set.
	wake chan struct{}
	// unanswered counts the callers that have opened the disk and may still send a request. Each call to open adds one,
	// and each request that ReadResults answers without a container subtracts one.
	unanswered atomic.Int32
	// results returns the index of the results on the mounted disk.
	results func() (*resultfiles.Tree, error)

	// mountMu keeps ReserveSpace from mounting the volume while it's being released.
	mountMu sync.Mutex

	// Guarded by Server.mu.
	requests int       // requests in progress
	waiters  int       // calls waiting for the mount or the start
	lastUse  time.Time // when the last request or wait finished
}

// unusedFor returns the time since c was last used. Waiting for c counts as using it, because opening a disk can take
// minutes, for example if its filesystem has to be checked. The caller must hold Server.mu.
func (c *container) unusedFor() time.Duration {
	if c.requests+c.waiters > 0 {
		return 0
	}
	return time.Since(c.lastUse)
}

// New returns a Server. It can start containers only while Run is running.
func New(cfg Config) *Server {
	return &Server{
		cfg:        cfg,
		reads:      map[string]int{},
		containers: map[string]*container{},
		unpacking:  map[string]context.CancelCauseFunc{},
	}
}

// Run enables file containers until ctx is done, and then waits for all of them to be removed.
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

// Open makes a disk available to Use and ReadResults, and returns the ID to pass to them. The disk is closed a few
// seconds after its last request, or immediately if a run needs it.
func (s *Server) Open(ctx context.Context, disk model.StoredDisk) (id string, err error) {
	id = ID(disk.Volume)
	if err := s.cfg.CheckVolume(disk.Volume); err != nil {
		return id, err
	}

	if postponed := s.postpone(ctx, disk); postponed {
		return id, nil
	}

	_, err = s.open(ctx, disk)
	return id, err
}

// open returns a disk's container once the disk is mounted. It mounts the disk if it isn't already open.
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
			return c, s.await(ctx, c, c.mounted)
		}

		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-retryAfter:
		}
	}
}

// await waits for ready, which is c.mounted or c.started. The caller must have incremented c.waiters, and await
// decrements it.
func (s *Server) await(ctx context.Context, c *container, ready <-chan struct{}) error {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.waiters--
		c.lastUse = time.Now()
	}()

	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-ready:
		return context.Cause(c.ctx)
	}
}

// findOrStart returns a disk's container, adding one if necessary. The caller must then call await. If another
// container has to go away first, findOrStart returns a nil container, and the caller should try again once retryAfter
// is closed.
func (s *Server) findOrStart(disk model.StoredDisk) (c *container, retryAfter <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if c := s.containers[ID(disk.Volume)]; c != nil {
		if c.ctx.Err() != nil { // the disk's previous container is still being removed
			return nil, c.gone, nil
		}
		c.waiters++
		return c, nil, nil
	}

	if s.ctx == nil || s.ctx.Err() != nil {
		return nil, nil, model.Errorf(model.CodeUnavailable, "node %s is starting or stopping", s.cfg.Node).
			Advise("Try again shortly")
	}

	if retryAfter, err := s.ensureCapacity(&disk); retryAfter != nil || err != nil {
		return nil, retryAfter, err
	}
	return s.startContainer(disk), nil, nil
}

// startContainer adds a container for disk and starts its goroutine. The caller must hold s.mu.
func (s *Server) startContainer(disk model.StoredDisk) *container {
	c := &container{
		id:      ID(disk.Volume),
		disk:    disk,
		mounted: make(chan struct{}),
		started: make(chan struct{}),
		gone:    make(chan struct{}),
		wake:    make(chan struct{}, 1),
		waiters: 1, // for the caller, who will call await
	}
	c.results = c.scanOnce()
	c.ctx, c.end = context.WithCancelCause(s.ctx)

	s.containers[c.id] = c
	s.group.Go(func() { s.serve(c) })
	return c
}

// ensureCapacity checks the limits before a container is started for disk, and returns nil, nil if the container fits.
// Otherwise it tries to make room, with the same results as evict. The caller must hold s.mu.
func (s *Server) ensureCapacity(disk *model.StoredDisk) (retryAfter <-chan struct{}, err error) {
	userCount, unusedOfUser := s.containersOf(disk, sameUser)
	if userCount >= maxPerUser {
		return s.evict(unusedOfUser, maxPerUser, "per user")
	}

	// Even if it's the node that is full, only one of the workspace's own containers can be closed to make room.
	workspaceCount, unusedOfWorkspace := s.containersOf(disk, sameWorkspace)
	if workspaceCount >= maxPerWorkspace || len(s.containers) >= maxContainers {
		return s.evict(unusedOfWorkspace, maxPerWorkspace, "per workspace")
	}
	return nil, nil
}

// evict closes the unused container to make room for a new one, unless it was in use too recently. Either way, the
// caller should try again once retryAfter is closed. If unused is nil, all candidates are busy, and evict returns an
// error that names the limit and its scope. The caller must hold s.mu.
func (s *Server) evict(unused *container, limit int, scope string) (retryAfter <-chan struct{}, err error) {
	if unused == nil {
		return nil, model.Errorf(model.CodeTooManyRequests,
			"node %s is already copying files for too many stopped instances (max %d %s)", s.cfg.Node, limit, scope).
			Advise("Try again when another copy finishes")
	}

	// Whoever opened the unused container may be about to send a request, so give them minOpenTime to do that.
	expectsRequest := unused.waiters != 0 || unused.unanswered.Load() > 0 || unused.needsStart.Load()
	graceLeft := minOpenTime - unused.unusedFor()
	if expectsRequest && graceLeft > 0 {
		timeout := make(chan struct{})
		time.AfterFunc(graceLeft, func() { close(timeout) })
		return timeout, nil
	}

	unused.end(errEvicted)
	return unused.gone, nil
}

// containersOf counts the containers that share a limit with disk. It also returns the least recently used one with
// no request in progress, or nil if they're all busy. The caller must hold s.mu.
func (s *Server) containersOf(
	disk *model.StoredDisk, shareLimit func(a, b *model.StoredDisk) bool,
) (count int, unused *container) {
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

// sameUser reports whether two disks count toward the same user's limit. A disk that someone else opens to read its
// results counts toward that reader's limit, not the owner's.
func sameUser(a, b *model.StoredDisk) bool {
	return a.Owner != "" && cmp.Or(a.Reader, a.Owner) == cmp.Or(b.Reader, b.Owner)
}

// sameWorkspace reports whether two disks belong to the same workspace, or to workspaces created by the same user.
func sameWorkspace(a, b *model.StoredDisk) bool {
	sameCreator := a.LimitOwner != "" && a.LimitOwner == b.LimitOwner
	return a.Workspace == b.Workspace || sameCreator
}

// serve is the goroutine that manages c for its whole life. It mounts the disk and starts the container if a request
// needs it. Once c is closed or idle, serve removes the container and unmounts the disk.
func (s *Server) serve(c *container) {
	if err := s.mount(c); err != nil {
		c.end(err)
	}
	close(c.mounted)

	// Wait for a request that needs the container.
	s.endIfIdle(c)
	for c.ctx.Err() == nil && !c.needsStart.Load() {
		retry.Sleep(c.ctx, idleTime, c.wake)
		s.endIfIdle(c)
	}

	if c.ctx.Err() == nil {
		if err := s.start(c); err != nil {
			c.end(err)
		}
	}
	close(c.started)

	// Keep the container until it's closed or idle.
	s.endIfIdle(c)
	for c.ctx.Err() == nil {
		retry.Sleep(c.ctx, idleTime, nil)
		s.endIfIdle(c)
	}

	s.remove(c)

	s.mu.Lock()
	delete(s.containers, c.id)
	s.mu.Unlock()
	close(c.gone)
}

// endIfIdle closes c if it hasn't been used for idleTime.
func (s *Server) endIfIdle(c *container) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.unusedFor() >= idleTime {
		c.end(errClosed)
	}
}

// Use calls work, which should send a request to the container with this ID. A file container is started if necessary
// and kept open until work returns. If it has to close sooner, work's context is canceled and Use returns the reason.
// For any other container, Use simply calls work.
func (s *Server) Use(ctx context.Context, id string, work func(context.Context) error) error {
	if !IsFileContainer(id) {
		return work(ctx)
	}

	c, err := s.find(ctx, id)
	if err != nil {
		return err
	}

	s.mu.Lock()
	c.waiters++
	s.mu.Unlock()

	// Ask serve to start the container, and wait until it's running.
	c.needsStart.Store(true)
	retry.Notify(c.wake)
	if err := s.await(ctx, c, c.started); err != nil {
		return err
	}
	return s.request(ctx, c, work)
}

// find returns the container for an ID that Open returned. If Open postponed the mount, find mounts the disk now.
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

// request calls work, and keeps c from going idle until work returns. If c is closed anyway, work's context is
// canceled.
func (s *Server) request(ctx context.Context, c *container, work func(context.Context) error) error {
	s.mu.Lock()
	c.requests++
	s.mu.Unlock()

	workCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(c.ctx, cancel)
	defer stop()

	err := work(workCtx)

	s.mu.Lock()
	defer s.mu.Unlock()
	c.requests--
	c.lastUse = time.Now()

	// If work failed because c was closed, tell the caller why it was closed.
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

// Close closes a file container without waiting for it to be removed. Its requests fail with the error why. Close
// returns false if there is no file container with this ID.
func (s *Server) Close(id string, why error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.containers[id]
	if c != nil {
		c.end(why)
	}
	return c != nil
}

// CloseAll is like Close for every file container, including the ones that Unpack is using.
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

// RemoveLeftovers removes the file containers in list that an earlier berthd left behind. It returns the containers
// in list that aren't file containers.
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
