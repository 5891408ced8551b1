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

// bufferSize is the size of reads and writes. Without a buffer, each small file would cause several writes, which
// pass through several processes.
const bufferSize = 64 << 10

// Stats counts the regular files of a copy.
type Stats struct {
	Files int
	Bytes int64
}

// Source is a file or directory to pack.
type Source struct {
	Path string
	Name string // in the archive
	// Root is the directory at Path, if the caller has opened the directory. nil: Pack opens Path.
	Root *os.Root
	// IsIgnored reports whether a file or directory is left out, given its path relative to Path. nil: nothing is left
	// out.
	IsIgnored func(below string, isDir bool) bool
	// LinkTargets replaces the targets of links. The keys are the paths of the links in the archive.
	LinkTargets map[string]string
	// ContainerPath is Path as a container sees it. If it's set, links that lead back into the directory from outside,
	// such as best.pt -> $BERTH_RESULTS/9.pt, become relative, so that they work in the copy.
	ContainerPath string

	walked []walkedEntry // set by Scan
}

type walkedEntry struct {
	below string
	entry fs.DirEntry
	err   error
}

// Pack writes files and directories as a tar archive. If the path of a source is a link, Pack copies the link's target.
// Links below a source stay links, and Pack reads no file outside of the source, also if other programs replace a
// directory by a link during the call. The archive has no devices, pipes and sockets, and no owners and setuid, setgid
// and sticky bits, because owners and these bits would give rights on another host.
//
// Pack calls report for each file that can't be read, and continues. Other programs may write to the files
// during the call: if a file grows, Pack copies as many bytes as the file had at first; if a file becomes
// shorter, Pack copies the remaining bytes. Pack returns an error if a source doesn't exist or w fails.
func Pack(w io.Writer, report func(error), sources ...Source) (Stats, error) {
	return (&packer{report: report}).pack(w, sources)
}

// ErrChanged is what PackCode reports for a file that was written to while it was being read.
var ErrChanged = errors.New("changed while it was being read")

// PackCode is Pack without modification times, so the same files always give the same archive. As in a git checkout, the
// files get the time at which they're unpacked. sync may be nil; it applies to the first source's directory.
func PackCode(w io.Writer, report func(error), sync *Sync, sources ...Source) (Stats, error) {
	return (&packer{report: report, isCode: true, sync: sync}).pack(w, sources)
}

// recordWriter is a buffered writer that wants to know where entries start, like chunked.Writer.
type recordWriter interface {
	StartRecord(name string, size int64) error
}

func (p *packer) pack(w io.Writer, sources []Source) (Stats, error) {
	out := bufio.NewWriterSize(w, bufferSize)
	if p.records, _ = w.(recordWriter); p.records == nil {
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
	return p.stats, cmp.Or(p.tar.Close(), out.Flush())
}

func (p *packer) isWanted(name string) bool {
	return p.sync == nil || p.sync.Changed == nil || p.sync.Changed[name] != ""
}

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
		if source.Root, err = os.OpenRoot(top); err != nil {
			return p.leaveOut(err)
		}
		defer source.Root.Close()
	}

	dir := &openDir{top: source.Root}
	defer dir.close()

	return source.Walk(func(below string, entry fs.DirEntry, err error) error {
		if err != nil {
			return p.leaveOut(err)
		}

		file := filepath.Join(top, below)
		name := path.Join(source.Name, below)
		if !p.isWanted(name) {
			return nil
		}
		if err := dir.change(path.Dir(below)); err != nil {
			return p.leaveOut(withPath(err, file))
		}
		return p.add(dir.Root, entry, path.Base(below), file, name)
	})
}

// openDir is the open directory of the file that is being packed. Each directory is opened once for all its files,
// because os.Root opens all directories of a path each time.
type openDir struct {
	*os.Root
	top  *os.Root
	path string // below top
}

func (d *openDir) change(below string) (err error) {
	if d.Root != nil && d.path == below {
		return nil
	}
	d.close()
	d.path = below
	d.Root, err = d.top.OpenRoot(below)
	return err
}

func (d *openDir) close() {
	if d.Root != nil {
		d.Close()
	}
}

// Walk calls visit for each file and directory that isn't ignored, with its path below the directory at Path, which
// must not be a link. For a file that can't be read, visit gets the error.
// If visit returns an error, Walk ends with this error.
func (s *Source) Walk(visit func(below string, entry fs.DirEntry, err error) error) error {
	for _, e := range s.walked {
		if s.IsIgnored != nil && e.below != "." && s.IsIgnored(e.below, e.entry.IsDir()) {
			continue
		}
		if err := visit(e.below, e.entry, e.err); err != nil {
			return err
		}
	}

	if s.walked != nil {
		return nil
	}

	return filepath.WalkDir(s.Path, func(file string, entry fs.DirEntry, err error) error {
		below, relErr := filepath.Rel(s.Path, file)
		if relErr != nil {
			return relErr
		}

		below = filepath.ToSlash(below)
		if s.IsIgnored != nil && below != "." && s.IsIgnored(below, entry.IsDir()) {
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		return visit(below, entry, err)
	})
}

// Scan is Walk, but remembers the entries, so that later walks and Pack don't read the directories again.
func (s *Source) Scan(visit func(below string, entry fs.DirEntry, err error)) {
	var walked []walkedEntry
	_ = s.Walk(func(below string, entry fs.DirEntry, err error) error { // visit gets all errors
		walked = append(walked, walkedEntry{below, entry, err})
		visit(below, entry, err)
		return nil
	})
	s.walked = walked
}

type packer struct {
	tar     *tar.Writer
	buffer  []byte       // for the content of files
	records recordWriter // may be nil
	report  func(error)
	stats   Stats

	isCode bool
	sync   *Sync
	source *Source // being packed
}

// leaveOut reports a file that can't be read.
func (p *packer) leaveOut(why error) error {
	p.report(fmt.Errorf("not copied: %w", why))
	return nil
}

// leaveOutIrregular reports a reparse point of Windows, which may lead anywhere.
func (p *packer) leaveOutIrregular(file string) error {
	return p.leaveOut(fmt.Errorf("%s is a junction or a placeholder for a file stored elsewhere", file))
}

// add adds an entry of a directory. Another program may replace a directory of the path by a link at any time, so add
// uses only the open directory. base is the name in dir, file is the path for messages, and name is the path in the
// archive. add returns only errors of writing the archive.
func (p *packer) add(dir *os.Root, entry fs.DirEntry, base, file, name string) error {
	if !entry.Type().IsRegular() {
		info, err := dir.Lstat(base)
		if err != nil {
			return p.leaveOut(withPath(err, file))
		}

		switch info.Mode().Type() {
		case 0: // another program has replaced the entry by a regular file
		case fs.ModeDir, fs.ModeDir | fs.ModeIrregular: // the second is a folder of a service such as OneDrive
			return p.writeHeader(tar.TypeDir, info, nil, name+"/", "")
		case fs.ModeSymlink:
			target, err := dir.Readlink(base)
			if err != nil {
				return p.leaveOut(withPath(err, file))
			}
			return p.writeHeader(tar.TypeSymlink, info, nil, name, filepath.ToSlash(cmp.Or(p.source.LinkTargets[name], p.source.portableTarget(file, target))))
		case fs.ModeIrregular:
			return p.leaveOutIrregular(file)
		default:
			return nil
		}
	}

	f, err := dir.OpenFile(base, platform.ReadFlags, 0)
	return p.addFile(f, err, file, name)
}

// portableTarget returns the target that a link gets in the archive.
func (s *Source) portableTarget(link, target string) string {
	below, _ := filepath.Rel(s.Path, link) // the link is below Path
	if s.ContainerPath == "" || s.ContainerPath == "/" || IsInside(below, target) {
		return target
	}

	full := target
	if rest, ok := strings.CutPrefix(target+"/", path.Clean(s.ContainerPath)+"/"); ok {
		full = s.Path + "/" + rest
	} else if !path.IsAbs(target) {
		full = filepath.Dir(link) + "/" + target
	}

	// The directory may have other paths, through links or bind mounts.
	dir, base := path.Split(strings.TrimRight(full, "/"))
	dir, err := platform.ResolveLinks(dir)
	top, topErr := s.Root.Stat(".")
	if err != nil || topErr != nil {
		return target
	}

	full = filepath.Join(dir, base)
	for dir := full; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && os.SameFile(info, top) {
			relative, _ := filepath.Rel(filepath.Dir(filepath.Join(dir, below)), full) // both are below dir
			return relative
		}
	}
	return target
}

func wasWritten(before, after fs.FileInfo) bool {
	return before.Size() != after.Size() || !before.ModTime().Equal(after.ModTime())
}

// withPath gives an error of os.Root the complete path.
func withPath(err error, file string) error {
	if inRoot, ok := errors.AsType[*fs.PathError](err); ok {
		return &fs.PathError{Op: "open", Path: file, Err: inRoot.Err}
	}
	return err
}

// addFile adds a regular file and closes it. f and err are the results of the open call. Another program may replace
// the file at any time, so addFile checks the type of the open file.
func (p *packer) addFile(f *os.File, err error, file, name string) error {
	if err != nil {
		return p.leaveOut(withPath(err, file))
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
	if p.isCode {
		if after, err := f.Stat(); err == nil && wasWritten(info, after) {
			p.report(fmt.Errorf("%s %w", file, ErrChanged))
		}
	}

	if n == info.Size() {
		return nil
	}

	if err != nil {
		p.report(fmt.Errorf("%s: copied only %d of %d bytes: %w", file, n, info.Size(), err))
	}
	return p.shorten(info.Size(), n)
}

// sizeRecord is the name of a record in a global header. The header follows a file that has become
// shorter while it was packed, and the record has the new size.
const sizeRecord = "BERTH.size"

// shorten ends a file of which only n bytes could be read. The header of the file promises size bytes,
// so zeros follow, which Unpack removes. If the writer has failed, the zeros fail too.
func (p *packer) shorten(size, n int64) error {
	if _, err := io.CopyN(p.tar, zeros{}, size-n); err != nil {
		return err
	}
	return p.tar.WriteHeader(sizeHeader(n))
}

func sizeHeader(size int64) *tar.Header {
	return &tar.Header{
		Typeflag:   tar.TypeXGlobalHeader,
		PAXRecords: map[string]string{sizeRecord: strconv.FormatInt(size, 10)},
	}
}

// writeHeader writes a header without the owner of the file. tar.FileInfoHeader would look up the name of the owner.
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
	if p.isCode {
		header.ModTime = time.Unix(0, 0)
	}

	if p.records != nil {
		if err := cmp.Or(p.tar.Flush(), p.records.StartRecord(name, header.Size)); err != nil {
			return err
		}
	}
	return p.tar.WriteHeader(header)
}

// ModeOf returns the permission bits that a file gets in an archive. content is nil unless the file is regular.
func ModeOf(info fs.FileInfo, content io.ReaderAt) int64 {
	if platform.IsWindows {
		return guessMode(content)
	}
	return int64(info.Mode().Perm())
}

// guessMode returns the mode for a file of Windows, which has no bits for execution. Scripts and programs for Linux get them.
func guessMode(content io.ReaderAt) int64 {
	if content == nil {
		return 0o755
	}
	var start [4]byte
	_, _ = content.ReadAt(start[:], 0) // the copy of the content reports an error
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
