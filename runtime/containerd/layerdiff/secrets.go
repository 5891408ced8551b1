package layerdiff

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"berth/internal/secretscan"
)

// DiskLayout says where a container's files are on its disk.
type DiskLayout struct {
	Data string // the data directory, such as /data
	// Roots is a regular expression for the directories that hold changes to a root filesystem, current or archived.
	Roots string
}

// searchRequest is the input to `berth-helper find-secrets`.
type searchRequest struct {
	Search secretscan.Search
	Layout DiskLayout
	Skip   []string // files and directories that aren't scanned
	Prefix string   // the path of the scanned directory on its disk, or empty if it's the whole disk
}

// FindSecrets scans all files of the disk at dir, except the paths in skip, by running `berth-helper find-secrets`.
// helper is the path of that binary. Paths in skip and in the findings treat dir as the root.
func FindSecrets(
	ctx context.Context, helper, dir string, layout DiskLayout, search secretscan.Search, skip ...string,
) ([]secretscan.Finding, error) {
	return runSearch(ctx, helper, dir, searchRequest{Search: search, Layout: layout, Skip: skip})
}

// FindSecretsInData is like FindSecrets for a mount of a disk's data directory alone.
func FindSecretsInData(
	ctx context.Context, helper, dir string, layout DiskLayout, search secretscan.Search,
) ([]secretscan.Finding, error) {
	return runSearch(ctx, helper, dir, searchRequest{Search: search, Layout: layout, Prefix: layout.Data})
}

func runSearch(ctx context.Context, helper, dir string, search searchRequest) (findings []secretscan.Finding, err error) {
	// The request goes to standard input, because every user on the host can read a process's arguments.
	request, _ := json.Marshal(search) // can't fail for this type
	var stdout, stderr bytes.Buffer
	err = runHelper(ctx, helper, []string{"find-secrets", dir}, bytes.NewReader(request), &stdout, &stderr)
	if err != nil {
		err = fmt.Errorf("%w: %.200s", err, stderr.String())
		return nil, errors.Join(context.Cause(ctx), err)
	}

	err = json.Unmarshal(stdout.Bytes(), &findings)
	return findings, err
}

// RunFindSecrets implements `berth-helper find-secrets`. It reads the request from standard input, and writes the
// findings to standard output.
func RunFindSecrets(dir string) error {
	if err := limitMemory(); err != nil {
		return err
	}

	var request searchRequest
	if err := json.NewDecoder(os.Stdin).Decode(&request); err != nil {
		return err
	}

	roots, err := regexp.Compile("^(" + request.Layout.Roots + ")/")
	if err != nil {
		return fmt.Errorf("read the disk's layout: %w", err)
	}

	tree, err := openTree(dir)
	if err != nil {
		return err
	}
	if err := changeRoot(tree); err != nil {
		return err
	}

	scanner := treeScanner{Scanner: secretscan.NewScanner(request.Search), seen: map[fileID]bool{}}
	logins := request.Search.Logins
	var personal []secretscan.Finding
	err = filepath.WalkDir("/", func(name string, entry fs.DirEntry, err error) error {
		skipped := slices.Contains(request.Skip, name)
		if skipped && entry.IsDir() {
			return fs.SkipDir
		}
		if err != nil || skipped {
			return err
		}

		if logins != nil {
			seen := request.pathWhenWritten(name, roots)
			if isPersonal(seen, logins.Home, name) && hasFile(name, hasContent) {
				personal = append(personal, secretscan.Finding{File: name, IsPersonal: true})
				if entry.IsDir() {
					return fs.SkipDir
				}
				return nil
			}
			if entry.Type().IsRegular() && secretscan.IsSettingsFile(seen, logins.Home) {
				scanner.ScanSettings(name, readHead(name, secretscan.MaxSettingsBytes))
			}
		}

		if len(request.Search.Fingerprints) == 0 {
			return nil
		}
		return scanner.scanEntry(name, entry)
	})
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Err // leave out the path, which may contain a secret
	}
	if err != nil {
		return err
	}

	// Everything that's deleted has to be named, so there can't be more of it than a message can list.
	if len(personal) > maxPersonal {
		return fmt.Errorf("more than %d hidden files and directories may hold logins", maxPersonal)
	}
	if logins != nil && logins.Delete {
		for _, found := range personal {
			if err := os.RemoveAll(found.File); err != nil {
				return fmt.Errorf("delete logins: %w", err)
			}
		}
	}

	return json.NewEncoder(os.Stdout).Encode(append(scanner.Findings(), personal...))
}

// maxPersonal limits how many personal files and directories a search reports.
const maxPersonal = 500

// pathWhenWritten returns the path at which a container wrote a file on its disk, or "" for one of berth's own files
// or a result. roots matches the start of the paths in r.Layout.Roots.
func (r *searchRequest) pathWhenWritten(name string, roots *regexp.Regexp) string {
	name = r.Prefix + name
	if inData, ok := strings.CutPrefix(name, r.Layout.Data+"/"); ok {
		return path.Join(r.Search.Logins.DataDir, inData)
	}
	if root := roots.FindString(name); root != "" {
		return "/" + name[len(root):]
	}
	return ""
}

// treeScanner scans the files in a directory tree for secrets.
type treeScanner struct {
	*secretscan.Scanner
	seen map[fileID]bool // hard-linked files that were already scanned
}

// fileID identifies a file, whichever hard link leads to it.
type fileID struct{ device, inode uint64 }

// scanEntry scans an entry's name, along with a regular file's contents or a symlink's target.
func (s treeScanner) scanEntry(name string, entry fs.DirEntry) error {
	if entry.Type().IsRegular() {
		return s.scanFile(name)
	}
	target, _ := os.Readlink(name) // empty unless it's a symlink
	return s.Scan(context.Background(), name, strings.NewReader(target))
}

// scanFile scans a regular file. It skips the holes in sparse files and reads a hard-linked file only once, so it never
// reads more than the disk holds.
func (s treeScanner) scanFile(name string) error {
	const flags = os.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_NOATIME
	file, err := os.OpenFile(name, flags, 0) // #nosec G304 -- below the root directory of this process
	if err != nil {
		return err
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return err
	}

	stat, _ := info.Sys().(*syscall.Stat_t)
	id := fileID{device: stat.Dev, inode: stat.Ino}
	if s.seen[id] || !info.Mode().IsRegular() {
		return s.Scan(context.Background(), name, strings.NewReader("")) // scan only the name
	}
	if stat.Nlink > 1 {
		s.seen[id] = true
	}

	// Scan each range of data between the holes. The first range is empty, so that the name is always scanned.
	var start, end int64
	for {
		if err := s.Scan(context.Background(), name, io.NewSectionReader(file, start, end-start)); err != nil {
			return err
		}

		start, err = file.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return nil // no more data
		}
		if err != nil {
			return err
		}

		end, err = file.Seek(start, unix.SEEK_HOLE)
		if err != nil {
			return err
		}
	}
}
