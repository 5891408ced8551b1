package archive

import (
	"archive/tar"
	"cmp"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"berth/internal/platform"
)

// A sync is a tar archive that updates a directory without losing changes made at the destination. The destination
// keeps a base, which is a manifest of the version (content hash) of each file as it was last received. Unpack replaces
// or deletes a file only if its content still matches the base, so clocks don't matter. The base is on the same volume
// as the files, so it stays correct when the volume is moved or restored.
//
// The sender reads the base, sends what differs, and reads the base again. If it sent a change that the base doesn't
// reflect, the destination rejected that change, which is a conflict.

// The PAX records that describe a sync. They appear in global headers, and are only honored in trusted archives.
const (
	syncRecord   = "BERTH.sync"   // starts a sync of this top-level directory
	policyRecord = "BERTH.policy" // the sync's Policy
	deleteRecord = "BERTH.delete" // a path to delete
)

// Policy says what a sync does with files that were changed at the destination.
type Policy string

// The policies.
const (
	KeepChanges Policy = "keep"    // leave them alone, and report a conflict
	Force       Policy = "force"   // overwrite or delete them
	Initial     Policy = "initial" // replace them with a backup, as any other archive does
	BeforeSetup Policy = "setup"   // like KeepChanges, but overwrite the changes of a setup that's about to run again
)

const (
	// unknownVersion is the version of a special, unreadable or changing file. It matches nothing.
	unknownVersion = "unknown"
	// nativeMark prefixes the version of a "native" file, which is one that the destination already had before a sync
	// sent the same content. A sync never deletes a native file, because no sync created it.
	nativeMark = "+"
)

// BasePath returns the path of a synced directory's base.
func BasePath(dir string) string { return path.Join(path.Dir(dir), ".berth-sync", path.Base(dir)) }

// Sync describes the changes to send. Paths start with the directory's name.
type Sync struct {
	Policy Policy
	// Changed lists the entries to send. If it's nil, everything is sent.
	Changed Manifest
	// Deleted lists the paths to delete, with children before their parents.
	Deleted []string
}

// Diff returns the sync that turns base into files.
func Diff(base, files Manifest, policy Policy) *Sync {
	s := &Sync{Policy: policy, Changed: maps.Clone(files)}
	names := slices.Sorted(maps.Keys(base))
	for _, name := range slices.Backward(names) {
		switch files[name] {
		case "": // not in files
			s.Deleted = append(s.Deleted, name)
		case strings.TrimPrefix(base[name], nativeMark): // unchanged
			delete(s.Changed, name)
		}
	}
	return s
}

// Outcome lists what a sync did. Paths are relative to the synced directory. Directories only appear as conflicts.
type Outcome struct {
	Updated   []string
	Deleted   []string
	Kept      []string // deleted by the sender, but kept because the destination had them first
	Conflicts []string
}

// Outcome works out what the sync did by comparing the destination's base before and after it.
func (s *Sync) Outcome(before, after Manifest) (o Outcome) {
	names := slices.AppendSeq(slices.Clone(s.Deleted), maps.Keys(s.Changed))
	slices.Sort(names)

	for _, name := range names {
		_, relPath, _ := strings.Cut(name, "/")

		// The destination records each change that it accepts in its base, so a conflict shows up in one of two ways.
		// Either the path's entry is the same as before, or a new path didn't end up with the version that was sent.
		baseUnchanged := after[name] == before[name]
		notCreated := before[name] == "" && strings.TrimPrefix(after[name], nativeMark) != s.Changed[name]
		if baseUnchanged || notCreated {
			o.Conflicts = append(o.Conflicts, cmp.Or(relPath, "."))
			continue
		}

		isDir := cmp.Or(after[name], before[name]) == dirVersion
		if isDir {
			continue
		}

		switch {
		case after[name] != "":
			o.Updated = append(o.Updated, relPath)
		case strings.HasPrefix(before[name], nativeMark):
			o.Kept = append(o.Kept, relPath)
		default:
			o.Deleted = append(o.Deleted, relPath)
		}
	}
	return o
}

// writeHeaders writes the global headers that start a sync of dir and list its deletions.
func (s *Sync) writeHeaders(w *tar.Writer, dir string) error {
	write := func(records map[string]string) error {
		return w.WriteHeader(&tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: records})
	}

	if err := write(map[string]string{syncRecord: dir, policyRecord: string(s.Policy)}); err != nil {
		return err
	}
	for _, name := range s.Deleted {
		if err := write(map[string]string{deleteRecord: name}); err != nil {
			return err
		}
	}
	return nil
}

// syncer is the receiving end of a sync.
type syncer struct {
	u        *unpacker
	policy   Policy
	dir      string // the synced directory
	basePath string
	base     Manifest
	// fromSetup has the versions that a setup gave to files, or "" for those it deleted. It's only used by BeforeSetup.
	fromSetup Manifest

	// These are the changes that have been received, but not applied yet (see sync_stage.go).
	deleted []string
	staged  []stagedEntry
}

// applyRecords acts on the records in a global header, which can start a sync or delete a path.
func (u *unpacker) applyRecords(records map[string]string) {
	if dir := records[syncRecord]; dir != "" && u.Trusted && u.root != nil {
		u.sync = &syncer{
			u:        u,
			policy:   Policy(records[policyRecord]),
			dir:      dir,
			basePath: BasePath(dir),
			base:     LoadManifest(u.root, BasePath(dir)),
		}
		u.content = sha256.New()
		u.sync.sweepReplaced(dir) // clean up the old files that the previous sync kept
		u.sync.clearStage()
		if u.sync.policy == BeforeSetup {
			u.sync.fromSetup = readSetupVersions(u.root, dir)
		}
	}

	if name := records[deleteRecord]; name != "" && u.sync != nil {
		u.sync.deleted = append(u.sync.deleted, name)
	}
}

func (s *syncer) saveBase() error {
	if err := s.u.makeDir(path.Dir(s.basePath), fs.ModePerm); err != nil {
		return err
	}
	return replaceFile(s.u.root, s.basePath, s.base.Encode())
}

// delete deletes a path that the sender has deleted, unless that would lose data at the destination. A path that stays
// in the base shows up as a conflict.
func (s *syncer) delete(name string) {
	// Leave alone anything that no sync has sent, or that's now behind a symlink.
	if s.base[name] == "" || !s.isReachable(name) {
		return
	}

	// If the path is already gone, or the destination had it first, just stop tracking it.
	current := s.versionOf(name)
	if current == "" || strings.HasPrefix(s.base[name], nativeMark) {
		delete(s.base, name)
		return
	}

	// Keep a file that was changed at the destination.
	if !s.canReplace(name, current) {
		return
	}

	// A directory that still contains files can't be deleted. That isn't a conflict, so stop tracking it anyway.
	discarded := s.discard(name, current)
	if discarded || current == dirVersion {
		delete(s.base, name)
	}
}

// add receives an entry. An initial sync unpacks it right away, and any other stages it.
func (s *syncer) add(name string, entry *tar.Header) error {
	u := s.u
	if s.policy != Initial {
		return s.stage(name, entry)
	}

	// As in any sync, a file that's unchanged since the last one needs no backup.
	create := u.createKeepingEdits
	if s.base[name] != "" && s.canReplace(name, s.versionOf(name)) {
		create = u.create
	}

	u.content.Reset()
	if err := create(name, entry); err != nil {
		return err
	}
	s.base[name] = contentVersion(entry.FileInfo().Mode(), entry.Linkname, u.content)
	return nil
}

// install moves a staged entry to name and records its version in the base, unless there's a conflict.
func (s *syncer) install(staged, name, version string) error {
	s.ensureNewer(staged, name)

	current := s.versionOf(name)
	if current == version {
		// The destination already has this content. If it didn't come from a sync, mark it so that no sync deletes it.
		native := s.base[name] == "" || strings.HasPrefix(s.base[name], nativeMark)
		if native && version != dirVersion {
			version = nativeMark + version
		}
		_ = s.remove(staged) // a leftover is harmless
		s.base[name] = version
		return nil
	}

	if !s.canReplace(name, current) {
		// The file was changed at the destination, so keep that version.
		return s.remove(staged)
	}

	replaced, err := s.replace(staged, name, current, version)
	if !replaced {
		return err
	}
	s.base[name] = version
	return nil
}

// ensureNewer gives a staged file a later modification time, in whole seconds, than the recently written file that it
// replaces. Otherwise Python could use stale bytecode, because it assumes that a source file is unchanged if its size
// and its modification time in seconds are the same.
func (s *syncer) ensureNewer(staged, name string) {
	root := s.u.root
	existing, err := root.Lstat(name)
	if err != nil || existing.ModTime().Sub(s.u.started).Abs() >= time.Minute {
		return // the file is missing, or wasn't written recently
	}

	incoming, err := root.Lstat(staged)
	if err != nil || !incoming.Mode().IsRegular() {
		return
	}

	existingSecond := existing.ModTime().Unix()
	if incoming.ModTime().Unix() <= existingSecond {
		// This is best effort. A failure shouldn't keep the new content from being installed.
		_ = root.Chtimes(staged, time.Time{}, time.Unix(existingSecond+1, 0))
	}
}

// canReplace reports whether the sync can replace or delete a path. current is the path's version on disk. Unless the
// policy is Force, the path must be unchanged since the last sync and not open for writing, so that no edits are lost.
func (s *syncer) canReplace(name, current string) bool {
	if s.policy == Force {
		return true
	}
	unchanged := current != unknownVersion && current == strings.TrimPrefix(s.base[name], nativeMark)
	setupVersion, isFromSetup := s.fromSetup[name]
	onlySetupChanged := isFromSetup && current == setupVersion
	return (unchanged || onlySetupChanged) && !hasWriter(s.u.root, name)
}

// remove deletes a file or empty directory, and clears the unpacker's directory caches.
func (s *syncer) remove(name string) error {
	s.u.closeDir()
	s.u.checked = ""
	return s.u.root.Remove(name)
}

// isReachable reports whether each of a path's parents is either a real directory or missing, rather than a file or
// symlink.
func (s *syncer) isReachable(name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		info, err := s.u.root.Lstat(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil || !info.IsDir() {
			return false
		}
	}
	return true
}

// versionOf returns the current version of a path, or "" if it doesn't exist.
func (s *syncer) versionOf(name string) string {
	root := s.u.root
	info, err := root.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return ""
	case err != nil:
		return unknownVersion
	case !info.Mode().IsRegular():
		target, _ := root.Readlink(name) // empty unless it's a link
		return contentVersion(info.Mode(), target, nil)
	}

	file, err := root.OpenFile(name, platform.ReadFlags, 0)
	if err != nil {
		return unknownVersion
	}
	defer file.Close()

	content := sha256.New()
	if _, err := io.CopyN(content, file, info.Size()); err != nil {
		return unknownVersion
	}

	// The hash is only valid if the file wasn't replaced or written to in the meantime.
	after, err := root.Lstat(name)
	if err != nil || !os.SameFile(info, after) || wasWritten(info, after) {
		return unknownVersion
	}
	return contentVersion(info.Mode(), "", content)
}
