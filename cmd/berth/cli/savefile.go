package cli

import (
	"fmt"
	"io"

	"berth/internal/durablefile"
	"berth/runtime/archive"
)

// SaveFile stores what write produces in a file that the user has named. An existing file is only replaced if write
// succeeds. As in any download, it's kept as FILE.~N~ if it has other content.
func (a *App) SaveFile(file string, write func(io.Writer) error) error {
	create := func() error { return durablefile.WriteFrom(a.Env.Path(file), write) }
	return archive.SaveFile(a.Env.Path(file), a.NoteBackup, create)
}

// NoteBackup tells the user that a download has replaced a file, and where the old one is.
func (a *App) NoteBackup(name, backup string) { a.PrintNote("%s", BackupText(name, backup)) }

// BackupText returns the message that NoteBackup prints.
func BackupText(name, backup string) string {
	return fmt.Sprintf("Replaced %.200q; your version is now %.200q", name, backup)
}
