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

// transfer tracks and reports the progress and result of copying files to or from an instance. It's an io.Writer that
// only counts bytes, so the copied data can be teed into it to update the progress line.
type transfer struct {
	a          *cli.App
	progress   *output.Progress
	sent       int64         // bytes copied so far
	nextUpdate int64         // value of sent at which to update the progress
	done       archive.Stats // number and size of the files that were copied

	// notes holds messages about individual files. Only the first maxCopyNotes are kept, because a container can send
	// any number of files. noteCount includes the notes that were dropped.
	notes     []string
	noteCount int

	fileIncomplete bool // whether a file was skipped or only partly copied
	sawEdit        bool // whether a file changed or vanished during packCode

	// protected lists the files that were renamed because they could run code on this machine or change what gets
	// uploaded (see renameProtected). They're printed separately, so that other notes can't crowd them out.
	protected []string
}

const maxCopyNotes = 10

func newTransfer(a *cli.App) *transfer {
	return &transfer{a: a, progress: a.NewProgress()}
}

func (t *transfer) Write(p []byte) (int, error) {
	t.sent += int64(len(p))
	if t.progress.IsLive && t.sent >= t.nextUpdate {
		t.nextUpdate = t.sent + output.ProgressStep
		t.progress.Show(words.Bytes(t.sent) + " copied")
	}
	return len(p), nil
}

// addNote records a note to print later. fileIncomplete is true if the note is about a file that wasn't fully copied.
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

// noteBackup records that an existing file was renamed to backup before it was replaced.
func (t *transfer) noteBackup(name, backup string) {
	t.addNote(cli.BackupText(name, backup), false /* fileIncomplete */)
}

// pack writes an archive of local files.
func (t *transfer) pack(w io.Writer, sources ...archive.Source) (err error) {
	onError := func(err error) { t.addNote(err.Error(), true /* fileIncomplete */) }
	t.done, err = archive.Pack(w, onError, sources...)
	return err
}

// packCode is like pack, but for a project's code. If sync is nil, it writes the archive for a full upload. Otherwise
// it writes only the changes in sync.
func (t *transfer) packCode(w io.Writer, sync *archive.Sync, files *folder.Selection) (err error) {
	onError := func(err error) {
		if errors.Is(err, archive.ErrChanged) || errors.Is(err, fs.ErrNotExist) {
			t.sawEdit = true
		}
		t.addNote(err.Error(), true /* fileIncomplete */)
	}
	t.done, err = archive.PackCode(w, onError, sync, files.Sources...)
	return err
}

// noteResults adds a note if files leaves out job results that were downloaded into the directory.
func (t *transfer) noteResults(files *folder.Selection) {
	if len(files.Results) > 0 {
		const prefix = "Skipping downloaded results (to include one, add !PATH to .berthignore): "
		t.addNote(prefix+summarizeNames(files.Results), false /* fileIncomplete */)
	}
}

// noteWarnings adds notes about the other problems that came up while selecting files, such as possible credentials.
func (t *transfer) noteWarnings(files *folder.Selection) {
	if len(files.Credentials) > 0 {
		const prefix = "Skipping files that may contain credentials (to include one, add !PATH to an untracked .berthignore): "
		t.addNote(prefix+summarizeNames(files.Credentials), false /* fileIncomplete */)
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
		t.a.PrintNote("Put %s before names that your tools would act on: %s", folder.SafePrefix, summarizeNames(t.protected))
		t.a.PrintNote("If you trust them and want the original names, add --all-files")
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

	writeErr := <-written
	if writeErr != nil && !errors.Is(writeErr, io.ErrClosedPipe) {
		return writeErr
	}
	return err
}
