package workload

import (
	"context"
	"slices"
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

const whenHelp = `NAME@WHEN is the newest copy up to a time in your time zone: latest, today, yesterday,
tuesday, 2026-12-29, 2026-12-29T14:30, or an age such as 3h. WHEN can also be a copy's id.`

// namesCopy reports whether a text has the form NAME@WHEN.
func namesCopy(ref string) bool { return strings.Index(ref, "@") > 0 }

// findCopy returns the copy NAME@WHEN, or the latest copy of NAME.
func findCopy(ctx context.Context, cl *client.Client, ref string) (*model.Copy, error) {
	name, when, hasWhen := strings.Cut(ref, "@")
	if !hasWhen || strings.EqualFold(when, model.LatestCopy) {
		when = model.LatestCopy
	} else if uuid.Validate(when) != nil {
		_, last, err := quantity.ParsePeriod(when, time.Now())
		if err != nil {
			return nil, cli.Usagef("%s: %v", ref, err)
		}
		when = last.UTC().Format(time.RFC3339Nano)
	}
	return cl.VolumeCopies(name).Get(ctx, when)
}

// takeCopy returns the id of the copy NAME@WHEN, and tells the user which copy that is.
func takeCopy(ctx context.Context, a *cli.App, cl *client.Client, ref string) (id string, err error) {
	c, err := findCopy(ctx, cl, ref)
	if err != nil {
		return "", err
	}
	a.PrintNote("%s is the copy of %s", ref, output.Time(c.CreatedAt))
	return c.ID, nil
}

// openCopy returns the id of a temporary volume with the files of the copy NAME@WHEN.
func openCopy(ctx context.Context, a *cli.App, cl *client.Client, ref string) (volume string, err error) {
	id, err := takeCopy(ctx, a, cl, ref)
	if err != nil {
		return "", err
	}
	v, err := cl.ShowCopy(ctx, id)
	if err != nil {
		return "", err
	}
	_, err = waitForVolume(ctx, a, cl, v)
	return v.ID, err
}

// removeCopy deletes the copy NAME@WHEN. WHEN must be its id, or a period with no other copy: "the newest copy up to then"
// would delete another copy each time that the command is repeated.
func removeCopy(ctx context.Context, a *cli.App, cl *client.Client, ref string) error {
	name, when, _ := strings.Cut(ref, "@")
	all, err := cli.ListAll(ctx, cl.VolumeCopies(name), client.ListOptions{})
	if err != nil {
		return err
	}
	first, last, invalid := quantity.ParsePeriod(when, time.Now())
	all = slices.DeleteFunc(all, func(c model.Copy) bool {
		return c.ID != model.CanonicalID(when) && (invalid != nil || c.CreatedAt.Before(first) || c.CreatedAt.After(last))
	})
	if len(all) != 1 {
		return cli.Usagef("%s isn't the id, the day or the time of exactly one copy, so nothing is deleted: berth volume copies %s shows them", ref, name)
	}
	at := words.ExactTime(all[0].CreatedAt)
	if err := a.ConfirmOnTerminal("Delete the copy of %s from %s?", name, at); err != nil {
		return err
	}
	if err := cl.Copies.Delete(ctx, all[0].ID); err != nil {
		return err
	}
	a.PrintLine("the copy of %s from %s is being deleted", name, at)
	return nil
}

// volumeWithID returns nil if ref isn't the id of a volume.
func volumeWithID(ctx context.Context, cl *client.Client, ref string) *model.Volume {
	if uuid.Validate(ref) == nil {
		if v, err := cl.Volumes.Get(ctx, ref); err == nil && v.ID == model.CanonicalID(ref) {
			return v
		}
	}
	return nil
}
