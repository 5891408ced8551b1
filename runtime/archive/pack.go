// Package archive copies files, directories and symlinks between a host and a container as tar archives. The container
// may be malicious, so Unpack never writes outside the destination.
package archive

import (
	"archive/tar"
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"berth/internal/platform"
)

// bufferSize is the size of reads and writes. Without buffering, each small file would take several writes, and each
// write passes through several processes.
const bufferSize = 64 << 10

// Stats counts the regular files in a copy.
type Stats struct {
	Files int
	Bytes int64
}

// Source is a file or directory to pack.
type Source struct {
	Path string
	// Name is what the file or directory is called in the archive.
	Name string
	// Root is the directory at Path, if the caller has already opened it. If it's nil, Pack opens Path.
	Root *os.Root
	// IsIgnored, if set, reports whether to leave out a file or directory, given its path relative to Path.
	IsIgnored func(relPath string, isDir bool) bool
	// LinkTargets overrides the targets of symlinks. It's keyed by the link's path in the archive.
	LinkTargets map[string]string
	// ContainerPath is Path as a container sees it. If it's set, symlinks that leave the directory and lead back into
	// it, such as best.pt -> $BERTH_RESULTS/9.pt, are made relative so that they still work in the copy.
	ContainerPath string

	walked []walkedEntry // set by Scan
}

// walkedEntry holds the arguments of one call to Walk's visit function, so that the call can be replayed.
type walkedEntry struct {
	relPath string
	entry   fs.DirEntry
	err     error
}

// Pack writes files and directories as a tar archive. If a source's path is a symlink, Pack follows it. Symlinks inside
// a source are archived as links, and Pack never reads outside the source, even if another process replaces a directory
// with a link during the call. It leaves out devices, pipes and sockets. It also drops owners and the setuid, setgid
// and sticky bits, which would grant privileges on another host.
//
// Pack calls report for each file that it can't read, and continues. Other processes may write to the files during the
// call. If a file grows, Pack copies it up to its original size, and if it shrinks, Pack copies what's left. Pack
// returns an error if a source doesn't exist or writing to w fails.
func Pack(w io.Writer, report func(error), sources ...Source) (Stats, error) {
	p := &packer{report: report}
	return p.pack(w, sources)
}

// ErrChanged is what PackCode reports for a file that was written to while it was being read.
var ErrChanged = errors.New("changed while it was being read")

// PackCode packs a user's source code. It's like Pack but omits modification times, so the same files always produce
// the same archive. As in a git checkout, each file's modification time is the time it's unpacked. If sync isn't nil,
// the archive is an update to an earlier copy of the first source's directory, with the changes that sync describes.
func PackCode(w io.Writer, report func(error), sync *Sync, sources ...Source) (Stats, error) {
	p := &packer{report: report, packingCode: true, sync: sync}
	return p.pack(w, sources)
}

// recordWriter is a buffered writer that needs to be told where each archive entry starts, such as chunked.Writer.
type recordWriter interface {
	StartRecord(name string, size int64) error
}

// pack writes the whole archive to w.
func (p *packer) pack(w io.Writer, sources []Source) (Stats, error) {
	out := bufio.NewWriterSize(w, bufferSize)
	if records, ok := w.(recordWriter); ok {
		p.records = records // a recordWriter has its own buffer, so out stays unused
	} else {
		w = out
	}

	p.tar = tar.NewWriter(w)
	p.buffer = make([]byte, bufferSize)
	if p.sync != nil {
		if err := p.sync.writeHeaders(p.tar, sources[0].Name); err != nil {
			return p.stats, err
		}
	}

	for _, source := range sources {
		if err := p.addSource(source); err != nil {
			return p.stats, err
		}
	}

	if err := p.tar.Close(); err != nil {
		return p.stats, err
	}
	return p.stats, out.Flush()
}

// isWanted reports whether an entry belongs in the archive. A sync only includes the entries that changed.
func (p *packer) isWanted(name string) bool {
	return p.sync == nil || p.sync.Changed == nil || p.sync.Changed[name] != ""
}

// addSource adds a file, or a directory and everything in it.
func (p *packer) addSource(source Source) error {
	top, err := platform.ResolveLinks(source.Path)
	if err != nil {
		return err
	}

	info, err := os.Stat(top)
	if err != nil {
		return err
	}
	if info.Mode().IsRegular() && p.isWanted(source.Name) {
		f, err := os.OpenFile(top, platform.ReadFlags, 0)
		return p.addFile(f, err, top, source.Name)
	}
	if info.Mode().Type() == fs.ModeIrregular {
		return p.leaveOutIrregular(top)
	}
	if !info.IsDir() {
		return nil
	}

	source.Path = top
	p.source = &source
	if source.Root == nil {
		source.Root, err = os.OpenRoot(top)
		if err != nil {
			return p.leaveOut(err)
		}
		defer source.Root.Close()
	}

	dir := &openDir{top: source.Root}
	defer dir.close()

	return source.Walk(func(relPath string, entry fs.DirEntry, err error) error {
		if err != nil {
			return p.leaveOut(err)
		}

		file := filepath.Join(top, relPath)
		name := path.Join(source.Name, relPath)
		if !p.isWanted(name) {
			return nil
		}
		if err := dir.change(path.Dir(relPath)); err != nil {
			return p.leaveOut(withPath(err, file))
		}
		return p.add(dir.Root, entry, path.Base(relPath), file, name)
	})
}

// openDir keeps the current directory of a traversal open. os.Root opens every directory in a path on each call, so
// it's cheaper to open a directory once for all its files.
type openDir struct {
	*os.Root
	top  *os.Root
	path string // relative to top
}

// change switches to another directory, given its path relative to top.
func (d *openDir) change(relPath string) (err error) {
	if d.Root != nil && d.path == relPath {
		return nil
	}

	d.close()
	d.path = relPath
	d.Root, err = d.top.OpenRoot(relPath)
	return err
}

func (d *openDir) close() {
	if d.Root != nil {
		d.Close()
	}
}

// Walk calls visit for each file and directory that isn't ignored, passing its path relative to s.Path, which must not
// be a symlink. If a file can't be read, visit receives the error. If visit returns an error, Walk stops and returns
// it.
func (s *Source) Walk(visit func(relPath string, entry fs.DirEntry, err error) error) error {
	// Replay the entries that Scan recorded, if it has run.
	if s.walked != nil {
		for _, walked := range s.walked {
			if s.ignores(walked.relPath, walked.entry) {
				continue
			}
			if err := visit(walked.relPath, walked.entry, walked.err); err != nil {
				return err
			}
		}
		return nil
	}

	return filepath.WalkDir(s.Path, func(file string, entry fs.DirEntry, err error) error {
		relPath, relErr := filepath.Rel(s.Path, file)
		if relErr != nil {
			return relErr
		}

		relPath = filepath.ToSlash(relPath)
		if s.ignores(relPath, entry) {
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		return visit(relPath, entry, err)
	})
}

// ignores reports whether IsIgnored excludes an entry. The source itself is never ignored.
func (s *Source) ignores(relPath string, entry fs.DirEntry) bool {
	return s.IsIgnored != nil && relPath != "." && s.IsIgnored(relPath, entry.IsDir())
}

// Scan is like Walk but remembers the entries, so that later calls to Walk and Pack don't read the directories again.
func (s *Source) Scan(visit func(relPath string, entry fs.DirEntry, err error)) {
	var walked []walkedEntry
	// Walk can't fail, because it passes every error to the callback, which always returns nil.
	_ = s.Walk(func(relPath string, entry fs.DirEntry, err error) error {
		walked = append(walked, walkedEntry{relPath, entry, err})
		visit(relPath, entry, err)
		return nil
	})
	s.walked = walked
}

// packer holds the state of one call to Pack or PackCode.
type packer struct {
	tar     *tar.Writer
	buffer  []byte       // for copying file contents
	records recordWriter // nil unless the destination is a recordWriter
	report  func(error)
	stats   Stats

	packingCode bool    // true for PackCode
	sync        *Sync   // nil unless the archive is a sync
	source      *Source // the directory being packed
}

// leaveOut reports a file that can't be read. It returns nil so that packing continues.
func (p *packer) leaveOut(why error) error {
	p.report(fmt.Errorf("not copied: %w", why))
	return nil
}

// leaveOutIrregular reports a Windows reparse point, which could lead anywhere.
func (p *packer) leaveOutIrregular(file string) error {
	return p.leaveOut(fmt.Errorf("%s is a junction or a placeholder for a file stored elsewhere", file))
}

// add adds one directory entry. Another process could replace any parent directory with a symlink at any time, so add
// only accesses the entry through dir. base is the entry's name in dir, file is its path for messages, and name is its
// path in the archive. add only returns an error if writing the archive fails.
func (p *packer) add(dir *os.Root, entry fs.DirEntry, base, file, name string) error {
	if entry.Type().IsRegular() {
		return p.addFileIn(dir, base, file, name)
	}

	info, err := dir.Lstat(base)
	if err != nil {
		return p.leaveOut(withPath(err, file))
	}

	switch info.Mode().Type() {
	case 0: // another process has replaced the entry with a regular file
		return p.addFileIn(dir, base, file, name)
	case fs.ModeDir, fs.ModeDir | fs.ModeIrregular: // Go reports OneDrive's directories and the like as irregular
		return p.writeHeader(tar.TypeDir, info, nil, name+"/", "")
	case fs.ModeSymlink:
		target, err := dir.Readlink(base)
		if err != nil {
			return p.leaveOut(withPath(err, file))
		}
		target = cmp.Or(p.source.LinkTargets[name], p.source.portableTarget(file, target))
		return p.writeHeader(tar.TypeSymlink, info, nil, name, filepath.ToSlash(target))
	case fs.ModeIrregular:
		return p.leaveOutIrregular(file)
	default:
		return nil // a device, pipe or socket
	}
}

// addFileIn opens and adds a regular file. Its arguments are those of add.
func (p *packer) addFileIn(dir *os.Root, base, file, name string) error {
	f, err := dir.OpenFile(base, platform.ReadFlags, 0)
	return p.addFile(f, err, file, name)
}

// portableTarget returns the target to store in the archive for a symlink. If the link reaches a file in the source by
// way of a path outside it, the target becomes relative. Any other target is unchanged.
func (s *Source) portableTarget(link, target string) string {
	relPath, _ := filepath.Rel(s.Path, link) // can't fail, because the link is under s.Path
	if s.ContainerPath == "" || s.ContainerPath == "/" || IsInside(relPath, target) {
		return target
	}

	// Resolve the symlinks in the target's directory, but not the target itself.
	parent, base := path.Split(strings.TrimRight(s.targetOnHost(link, target), "/"))
	resolvedParent, err := platform.ResolveLinks(parent)
	if err != nil {
		return target
	}
	resolvedTarget := filepath.Join(resolvedParent, base)

	// Look for the source directory among the target's ancestors. Symlinks and bind mounts can give it other paths, so
	// compare by identity instead of by name.
	top, err := s.Root.Stat(".")
	if err != nil {
		return target
	}
	for dir := resolvedTarget; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && os.SameFile(info, top) {
			linkDir := filepath.Dir(filepath.Join(dir, relPath))
			relative, _ := filepath.Rel(linkDir, resolvedTarget) // can't fail, because both are under dir
			return relative
		}
	}
	return target
}

// targetOnHost translates the target of a symlink, as the container sees it, to a path on the host.
func (s *Source) targetOnHost(link, target string) string {
	if rest, ok := strings.CutPrefix(target+"/", path.Clean(s.ContainerPath)+"/"); ok {
		return s.Path + "/" + rest
	}
	if path.IsAbs(target) {
		return target
	}
	return filepath.Dir(link) + "/" + target
}

// wasWritten reports whether a file's size or modification time changed between two stats.
func wasWritten(before, after fs.FileInfo) bool {
	return before.Size() != after.Size() || !before.ModTime().Equal(after.ModTime())
}

// withPath replaces the relative path in an os.Root error with the file's full path.
func withPath(err error, file string) error {
	if inRoot, ok := errors.AsType[*fs.PathError](err); ok {
		return &fs.PathError{Op: "open", Path: file, Err: inRoot.Err}
	}
	return err
}

// addFile adds a regular file and closes it. f and openErr are the results of opening the file. Another process could
// have replaced the file in the meantime, so addFile checks its type again.
func (p *packer) addFile(f *os.File, openErr error, file, name string) error {
	if openErr != nil {
		return p.leaveOut(withPath(openErr, file))
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return p.leaveOut(fmt.Errorf("%s is no longer a regular file", file))
	}
	if err := p.writeHeader(tar.TypeReg, info, f, name, ""); err != nil {
		return err
	}

	n, err := io.CopyBuffer(p.tar, io.LimitReader(f, info.Size()), p.buffer)
	p.stats.Files++
	p.stats.Bytes += n
	if p.packingCode {
		if after, err := f.Stat(); err == nil && wasWritten(info, after) {
			p.report(fmt.Errorf("%s %w", file, ErrChanged))
		}
	}

	if n == info.Size() {
		return nil
	}

	// The file shrank, or the copy failed partway.
	if err != nil {
		p.report(fmt.Errorf("%s: copied only %d of %d bytes: %w", file, n, info.Size(), err))
	}
	return p.shorten(info.Size(), n)
}

// sizeRecord is the PAX record that holds the real size of a file that shrank while it was being packed. It appears in
// a global header right after the file.
const sizeRecord = "BERTH.size"

// shorten finishes a file after only n bytes could be read. The file's header promised size bytes, so shorten pads it
// with zeros, which Unpack removes. If the copy was short because the writer failed, padding fails too.
func (p *packer) shorten(size, n int64) error {
	if _, err := io.CopyN(p.tar, zeros{}, size-n); err != nil {
		return err
	}
	return p.tar.WriteHeader(sizeHeader(n))
}

// sizeHeader returns the global header that tells Unpack the real size of the preceding file.
func sizeHeader(size int64) *tar.Header {
	return &tar.Header{
		Typeflag:   tar.TypeXGlobalHeader,
		PAXRecords: map[string]string{sizeRecord: strconv.FormatInt(size, 10)},
	}
}

// writeHeader writes an entry's header. It avoids tar.FileInfoHeader, which would look up and include the file's owner.
// content is nil unless the file is regular.
func (p *packer) writeHeader(kind byte, info fs.FileInfo, content io.ReaderAt, name, target string) error {
	header := &tar.Header{
		Typeflag: kind,
		Name:     name,
		Linkname: target,
		ModTime:  info.ModTime(),
		Mode:     ModeOf(info, content),
	}

	if kind == tar.TypeReg {
		header.Size = info.Size()
	}
	if p.packingCode {
		header.ModTime = time.Unix(0, 0)
	}

	if p.records != nil {
		if err := p.tar.Flush(); err != nil {
			return err
		}
		if err := p.records.StartRecord(name, header.Size); err != nil {
			return err
		}
	}
	return p.tar.WriteHeader(header)
}

// ModeOf returns the permission bits to store in an archive for a file. content is nil unless the file is regular.
func ModeOf(info fs.FileInfo, content io.ReaderAt) int64 {
	if platform.IsWindows {
		return guessMode(content)
	}
	return int64(info.Mode().Perm())
}

// guessMode picks a mode for a file on Windows, which has no executable bit. Scripts and Linux binaries are made
// executable.
func guessMode(content io.ReaderAt) int64 {
	if content == nil {
		return 0o755 // a directory or symlink
	}

	var start [4]byte
	_, _ = content.ReadAt(start[:], 0) // a read error is reported when the content is copied
	if string(start[:2]) == "#!" || string(start[:]) == "\x7fELF" {
		return 0o755
	}
	return 0o644
}

// zeros is an endless source of zero bytes.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}
