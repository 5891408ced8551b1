package workload

import (
	"context"
	"strings"
	"time"

	"github.com/google/uuid"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/words"
	"berth/model"
)

// whenHelp explains the NAME@WHEN syntax for backups, for the help of each command that accepts it.
const whenHelp = `NAME@WHEN selects the latest backup as of WHEN, in your time zone: latest, today, yesterday,
tuesday, 2026-12-29, 2026-12-29T14:30 or an age like 3h. WHEN can also be a backup ID.`

// namesBackup reports whether ref has the form NAME@WHEN.
func namesBackup(ref string) bool {
	name, _, hasWhen := cutWhen(ref)
	return hasWhen && name != ""
}

// cutWhen splits NAME@WHEN. NAME may have the form OWNER/NAME, and the owner may be an email address.
func cutWhen(ref string) (name, when string, hasWhen bool) {
	afterOwner := strings.LastIndex(ref, "/") + 1
	name, when, hasWhen = strings.Cut(ref[afterOwner:], "@")
	return ref[:afterOwner] + name, when, hasWhen
}

// findBackup returns the backup NAME@WHEN, or the latest backup of NAME.
func findBackup(ctx context.Context, cl *client.Client, ref string) (*model.Backup, error) {
	name, when, hasWhen := cutWhen(ref)
	if !hasWhen || strings.EqualFold(when, model.LatestBackup) {
		when = model.LatestBackup
	} else if uuid.Validate(when) != nil { // not a backup ID, so it must be a time
		// WHEN names a period, such as a whole day. Ask for the latest backup as of the period's end.
		_, end, err := quantity.ParsePeriod(when, time.Now())
		if err != nil {
			return nil, cli.Usagef("%s: %v", ref, err)
		}
		when = end.UTC().Format(time.RFC3339Nano)
	}
	return cl.VolumeBackups(name).Get(ctx, when)
}

// resolveBackup returns the ID of the backup NAME@WHEN, and tells the user which backup that is.
func resolveBackup(ctx context.Context, a *cli.App, cl *client.Client, ref string) (id string, err error) {
	backup, err := findBackup(ctx, cl, ref)
	if err != nil {
		return "", err
	}
	a.PrintNote("%s: using the backup from %s", ref, output.Time(backup.CreatedAt))
	return backup.ID, nil
}

// openBackup returns the ID of a temporary volume that holds the files of the backup NAME@WHEN.
func openBackup(ctx context.Context, a *cli.App, cl *client.Client, ref string) (volume string, err error) {
	id, err := resolveBackup(ctx, a, cl, ref)
	if err != nil {
		return "", err
	}
	v, err := cl.ShowBackup(ctx, id) // starts restoring the backup to a temporary volume
	if err != nil {
		return "", err
	}
	_, err = waitForVolume(ctx, a, cl, v)
	return v.ID, err
}

// findOnlyBackup returns the backup NAME@WHEN to delete. WHEN must be its ID, or a period that contains no other backup.
// Elsewhere, NAME@WHEN means the latest backup as of WHEN, but here that would delete a different backup each time the
// command is repeated.
func findOnlyBackup(ctx context.Context, cl *client.Client, ref string) (*model.Backup, error) {
	name, when, _ := cutWhen(ref)
	backups, err := cli.ListAll(ctx, cl.VolumeBackups(name), client.ListOptions{})
	if err != nil {
		return nil, err
	}

	start, end, periodErr := quantity.ParsePeriod(when, time.Now()) // fails if WHEN is an ID
	var matches []model.Backup
	for _, b := range backups {
		inPeriod := periodErr == nil && !b.CreatedAt.Before(start) && !b.CreatedAt.After(end)
		if inPeriod || b.ID == model.CanonicalID(when) {
			matches = append(matches, b)
		}
	}
	if len(matches) != 1 {
		return nil, cli.Usagef("%s must match exactly one backup (found %d)", ref, len(matches)).
			Advise("To list backups and their IDs: `berth volume backups %s -o wide`", name)
	}
	return &matches[0], nil
}

// removeBackup deletes the backup NAME@WHEN.
func removeBackup(ctx context.Context, a *cli.App, cl *client.Client, ref string) error {
	backup, err := findOnlyBackup(ctx, cl, ref)
	if err != nil {
		return err
	}

	name, _, _ := cutWhen(ref)
	at := words.ExactTime(backup.CreatedAt)
	if err := a.ConfirmOnTerminal("Delete the backup of %s from %s?", name, at); err != nil {
		return err
	}
	if err := cl.Backups.Delete(ctx, backup.ID); err != nil {
		return err
	}

	return a.PrintDone(ref, "Deleting the backup of %s from %s", name, at)
}

// volumeWithID returns the volume whose ID is ref, or nil if there is none.
func volumeWithID(ctx context.Context, cl *client.Client, ref string) *model.Volume {
	if uuid.Validate(ref) != nil {
		return nil
	}
	v, err := cl.Volumes.Get(ctx, ref)
	if err != nil || v.ID != model.CanonicalID(ref) {
		return nil
	}
	return v
}
