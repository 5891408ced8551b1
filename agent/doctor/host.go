package doctor

import (
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/gpu/simulated"
)

// Host gives access to a machine. Tests use a Root with files of their own and replace the
// functions.
type Host struct {
	Root string // prefix of all paths; empty on a real machine
	UID  int    // user id of this process

	// IgnoresDriver skips the checks that use the GPU driver or its programs.
	IgnoresDriver bool

	// Run runs a program with a timeout and returns the standard output.
	Run func(ctx context.Context, path string, args ...string) (string, error)
	// Statfs returns the file system of a path.
	Statfs func(path string) (Filesystem, error)
	// Sync measures several times how long it takes to write and sync 4 KiB.
	Sync func(dir string) ([]time.Duration, error)
	// PingGRPC returns an error unless a gRPC server answers on a unix socket.
	PingGRPC func(ctx context.Context, socket string) error
	// Clock returns the state of the kernel's clock.
	Clock func() (Clock, error)
}

// Filesystem is a mounted file system. Sizes are in bytes. Free is the space that a user without
// privileges may use; Inodes is 0 if there is no limit.
type Filesystem struct {
	Device             uint64 // number that tells file systems apart
	Type               string
	Size, Free         uint64
	Inodes, FreeInodes uint64
}

// ThisHost gives access to the machine on which this process runs.
func ThisHost() Host {
	return Host{
		UID:           os.Getuid(),
		IgnoresDriver: simulated.IgnoresDriver(),
		Run:           runProgram,
		Statfs:        statfs,
		Sync:          syncTimes,
		PingGRPC:      pingGRPC,
		Clock:         clock,
	}
}

func (h Host) path(name string) string { return h.Root + name }

// read returns a file without surrounding white space, or "" if the file can't be read.
func (h Host) read(name string) string {
	text, _ := os.ReadFile(h.path(name)) // #nosec G304 -- files of this host
	return strings.TrimSpace(string(text))
}

// readGzip returns the content of a compressed file, or "" if the file can't be read.
func (h Host) readGzip(name string) string {
	file, err := os.Open(h.path(name))
	if err != nil {
		return ""
	}
	defer file.Close()

	unpacked, err := gzip.NewReader(file)
	if err != nil {
		return ""
	}

	text, err := io.ReadAll(io.LimitReader(unpacked, 16<<20))
	if err != nil {
		return ""
	}
	return string(text)
}

func (h Host) exists(name string) bool {
	_, err := os.Stat(h.path(name))
	return err == nil
}

// glob returns the matching paths without the root.
func (h Host) glob(pattern string) []string {
	names, _ := filepath.Glob(h.path(pattern)) // error ignored: the patterns are valid constants
	for i := range names {
		names[i] = strings.TrimPrefix(names[i], h.Root)
	}
	return names
}

// programDirs are searched after PATH, which lacks the sbin directories for many users.
var programDirs = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}

// findProgram returns the path of a program, or "" if the host doesn't have the program.
func (h Host) findProgram(name string) string {
	dirs := programDirs
	if h.Root == "" {
		dirs = append(filepath.SplitList(os.Getenv("PATH")), dirs...)
	}
	for _, dir := range dirs {
		path := filepath.Join(dir, name)
		if info, err := os.Stat(h.path(path)); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return path
		}
	}
	return ""
}

// missingPrograms returns the names of the programs that the host doesn't have.
func (h Host) missingPrograms(names ...string) string {
	return strings.Join(slices.DeleteFunc(names, func(name string) bool { return h.findProgram(name) != "" }), ", ")
}

// nearestExisting returns the path, or its nearest existing parent.
func (h Host) nearestExisting(path string) string {
	for !h.exists(path) && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return path
}

// probeTimeout limits each request, and each program whose context has no deadline.
const probeTimeout = 10 * time.Second

func runProgram(ctx context.Context, path string, args ...string) (string, error) {
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, probeTimeout)
		defer cancel()
	}

	cmd := exec.CommandContext(ctx, path, args...) // #nosec G204 -- programs of this host
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	cmd.WaitDelay = time.Second
	output, err := cmd.Output()
	if ctx.Err() != nil {
		return "", fmt.Errorf("%s timed out", path)
	}
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && len(failed.Stderr) > 0 {
		return "", fmt.Errorf("%s: %s", path, strings.Join(strings.Fields(string(failed.Stderr)), " "))
	}

	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return strings.TrimSpace(string(output)), nil
}

// fsNames maps magic numbers to names of file systems (linux/magic.h and the sources of the file
// systems). A file system that isn't listed is shown by number.
var fsNames = map[int64]string{
	unix.EXT4_SUPER_MAGIC:      "ext4",
	unix.XFS_SUPER_MAGIC:       "xfs",
	unix.BTRFS_SUPER_MAGIC:     "btrfs",
	0x2fc12fc1:                 "zfs",
	unix.BCACHEFS_SUPER_MAGIC:  "bcachefs",
	unix.TMPFS_MAGIC:           "tmpfs",
	unix.RAMFS_MAGIC:           "ramfs",
	unix.OVERLAYFS_SUPER_MAGIC: "overlay",
	unix.NFS_SUPER_MAGIC:       "nfs",
	unix.CIFS_SUPER_MAGIC:      "cifs",
	unix.SMB2_SUPER_MAGIC:      "smb2",
	unix.CEPH_SUPER_MAGIC:      "ceph",
	unix.V9FS_MAGIC:            "9p",
	unix.AFS_SUPER_MAGIC:       "afs",
	unix.FUSE_SUPER_MAGIC:      "fuse",
	0x0bd00bd0:                 "lustre",
	0x47504653:                 "gpfs",
}

func statfs(path string) (Filesystem, error) {
	var s unix.Statfs_t
	var file unix.Stat_t
	if err := cmp.Or(unix.Statfs(path, &s), unix.Stat(path, &file)); err != nil {
		return Filesystem{}, fmt.Errorf("statfs %s: %w", path, err)
	}

	magic := int64(s.Type) & 0xffffffff
	name := cmp.Or(fsNames[magic], fmt.Sprintf("type %#x", magic))
	block := uint64(s.Frsize) // #nosec G115 -- a size
	return Filesystem{
		Device:     file.Dev,
		Type:       name,
		Size:       s.Blocks * block,
		Free:       s.Bavail * block,
		Inodes:     s.Files,
		FreeInodes: s.Ffree,
	}, nil
}

// syncSamples is the number of measurements, of which the median is reported.
const syncSamples = 10

func syncTimes(dir string) (took []time.Duration, err error) {
	f, err := os.CreateTemp(dir, ".berth-doctor-*")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	if err := os.Remove(f.Name()); err != nil { // at once, so that a crash leaves no file
		return nil, err
	}

	block := make([]byte, 4096)
	for range syncSamples {
		start := time.Now()
		if _, err := f.Write(block); err != nil {
			return nil, err
		}
		if err := f.Sync(); err != nil {
			return nil, err
		}
		took = append(took, time.Since(start))
	}
	return took, nil
}

// pingGRPC starts an HTTP/2 connection, since gRPC uses HTTP/2, and waits for the server's settings
// (RFC 9113 §3.4). A successful connect alone proves nothing: the kernel accepts connections for a
// hanging process too.
func pingGRPC(ctx context.Context, socket string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
	if err != nil {
		return err
	}
	defer conn.Close()

	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}

	emptySettings := []byte{0, 0, 0, 4, 0, 0, 0, 0, 0}
	if _, err := conn.Write(slices.Concat([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), emptySettings)); err != nil {
		return err
	}

	frame := make([]byte, len(emptySettings))
	if _, err := io.ReadFull(conn, frame); err != nil {
		return fmt.Errorf("server accepts connections but isn't responding: %w", err)
	}
	if frame[3] != emptySettings[3] {
		return errors.New("not a gRPC server")
	}
	return nil
}

func clock() (Clock, error) {
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	if err != nil {
		return Clock{Now: time.Now()}, fmt.Errorf("adjtimex: %w", err)
	}
	return Clock{
		Now:          time.Now(),
		Synchronised: state != unix.TIME_ERROR && t.Status&unix.STA_UNSYNC == 0,
		MaxError:     time.Duration(t.Maxerror) * time.Microsecond,
	}, nil
}
