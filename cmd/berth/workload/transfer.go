package workload

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/runtime/archive"
)

// transfer reports the progress and result of one copy. Bytes written to a transfer count as progress.
type transfer struct {
	a          *cli.App
	progress   *output.Progress
	sent, next int64 // bytes until now, and at the next update of the progress
	done       archive.Stats

	// Notes are messages about single files. A container decides how many files there are, so only the first notes are kept.
	notes          []string
	noteCount      int
	fileIncomplete bool
	sawEdit        bool // a file changed or vanished during packCode

	// protected has the paths that excludeProtected left out. They get their own line, which other notes can't push out.
	protected []string
}

const maxCopyNotes = 10

func newTransfer(a *cli.App) *transfer {
	return &transfer{a: a, progress: a.NewProgress()}
}

func (t *transfer) Write(p []byte) (int, error) {
	t.sent += int64(len(p))
	if t.progress.IsLive && t.sent >= t.next {
		t.next = t.sent + output.ProgressStep
		t.progress.Show(words.Bytes(t.sent) + " copied")
	}
	return len(p), nil
}

func (t *transfer) addNote(note string, fileIncomplete bool) {
	t.noteCount++
	if t.noteCount <= maxCopyNotes {
		t.notes = append(t.notes, note)
	}
	t.fileIncomplete = t.fileIncomplete || fileIncomplete
}

// skip records that an archive entry wasn't copied.
func (t *transfer) skip(entry *tar.Header, reason string) {
	t.addNote(fmt.Sprintf("skipped %.200q: %s", entry.Name, reason), entry.Typeflag == tar.TypeReg)
}

func (t *transfer) noteBackup(name, backup string) {
	t.addNote(backupText(name, backup), false /* fileIncomplete */)
}

func backupText(name, backup string) string {
	return fmt.Sprintf("Replaced %.200q; your version is now %.200q", name, backup)
}

// pack writes an archive of local files.
func (t *transfer) pack(w io.Writer, sources ...archive.Source) (err error) {
	t.done, err = archive.Pack(w, func(err error) { t.addNote(err.Error(), true /* fileIncomplete */) }, sources...)
	return err
}

// packCode writes the archive for an upload, or for a sync if sync isn't nil.
func (t *transfer) packCode(w io.Writer, sync *archive.Sync, files *folder.Selection) (err error) {
	t.done, err = archive.PackCode(w, func(err error) {
		t.sawEdit = t.sawEdit || errors.Is(err, archive.ErrChanged) || errors.Is(err, fs.ErrNotExist)
		t.addNote(err.Error(), true /* fileIncomplete */)
	}, sync, files.Sources...)
	return err
}

func (t *transfer) noteResults(files *folder.Selection) {
	if len(files.Results) > 0 {
		t.addNote("Skipping downloaded results (to include one, add !PATH to .berthignore): "+summarizeNames(files.Results), false /* fileIncomplete */)
	}
}

func (t *transfer) noteWarnings(files *folder.Selection) {
	if len(files.Credentials) > 0 {
		t.addNote("Skipping files that may contain credentials (to include one, add !PATH to an untracked .berthignore): "+summarizeNames(files.Credentials),
			false /* fileIncomplete */)
	}
	for _, warning := range files.Warnings {
		t.addNote(warning, false /* fileIncomplete */)
	}
	for _, links := range files.Dead {
		t.addNote(deadLinksText(t.a.Env, links), false /* fileIncomplete */)
	}
}

// printNotes clears the progress line and prints the notes.
func (t *transfer) printNotes() {
	t.progress.Clear()
	for _, note := range t.notes {
		t.a.PrintNote("%s", note)
	}

	if t.noteCount > maxCopyNotes {
		t.a.PrintNote("… and %d more", t.noteCount-maxCopyNotes)
	}

	if len(t.protected) > 0 {
		slices.Sort(t.protected)
		t.a.PrintNote("Skipped files that could run code or change what you upload: %s", summarizeNames(t.protected))
		t.a.PrintNote("If you trust them, add --all-files")
	}
}

// finish prints the notes, followed by a summary unless the copy failed with err.
func (t *transfer) finish(err error, destination string) error {
	t.printNotes()
	if err != nil {
		return err
	}

	t.a.PrintLine("Copied %s (%s) to %s", words.Count(t.done.Files, "file"), words.Bytes(t.done.Bytes), destination)
	if t.fileIncomplete {
		return errors.New("some files were skipped or only partially copied")
	}
	return nil
}

// pipe runs write and read concurrently, and feeds the output of write to read. If both fail, it returns the error that
// caused the other.
func pipe(write func(io.Writer) error, read func(io.Reader) error) error {
	source, sink := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(sink)
		sink.CloseWithError(err)
		written <- err
	}()

	err := read(source)
	source.CloseWithError(io.ErrClosedPipe) // unblocks write if read has ended early
	if writeErr := <-written; writeErr != nil && !errors.Is(writeErr, io.ErrClosedPipe) {
		return writeErr
	}
	return err
}
