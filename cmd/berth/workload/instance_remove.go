package workload

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

func instanceRemoveCommand(a *cli.App) *cobra.Command {
	return instanceActionCommand(a, cobra.Command{
		Use:   "rm NAME...",
		Short: "Delete instances or jobs",
		Long: `Deletes instances and their containers. Volumes are kept or deleted by their storage
policy; the command says until when, and how to use them again. The files of an array
are deleted at once, whatever its storage policy. On a terminal the command asks before
it deletes a running instance or an array; in a script, an array needs --yes.

The backups of deleted files stay for up to seven days (berth volume backups).`,
		Example: `  berth rm demo
  berth rm demo --yes --wait`,
	}, instanceAction{apply: deleteInstance(a), targetPhase: "deleted", confirmVerb: "Delete"})
}

// deleteInstance returns an action that deletes an instance and prints how to get its files back.
func deleteInstance(a *cli.App) actionFunc {
	return func(cl *client.Client, ctx context.Context, ref string) (*model.Instance, error) {
		before, err := cl.Instances.Get(ctx, ref)
		if err != nil {
			return nil, err
		}
		// On a terminal, confirmAction has asked. Other deletions keep the files, so scripts need --yes only here.
		if before.JobArray != nil && !a.Yes && !a.IsInteractive() {
			return nil, a.ConfirmEffects([]string{"the results of all jobs of " + before.Name + " would be deleted"}, "Delete?")
		}
		inst, err := cl.DeleteInstance(ctx, ref)
		if err != nil {
			return inst, err
		}
		if inst.JobArray != nil {
			a.PrintNote("The results of the jobs of %s are deleted too", inst.Name)
		}
		if before.IsGang() {
			noteKeptFilesOfGang(ctx, a, cl, before)
		} else if before.Volume != "" {
			if text := keptFilesText(ctx, cl, before.Volume); text != "" {
				a.PrintNote("%s", text)
			}
		}
		return inst, nil
	}
}

// keptFilesText says until when the volume of a deleted instance is kept, and how a new instance can use the
// volume. The text is empty if the volume is deleted too, or was never created.
func keptFilesText(ctx context.Context, cl *client.Client, id string) string {
	volumes, err := listDetached(ctx, cl)
	at := slices.IndexFunc(volumes, func(v model.Volume) bool { return v.ID == id })
	if err != nil || at < 0 || !volumes[at].MayHaveData() {
		return ""
	}
	return fmt.Sprintf("The files of %s are kept %s. To use them again, create an instance with --volume %s; berth volume ls shows them",
		volumes[at].Name, volumeRetentionText(&volumes[at]), volumeNames(volumes)[at])
}

// noteKeptFilesOfGang says until when the volumes of a deleted gang are kept, if a volume has data.
func noteKeptFilesOfGang(ctx context.Context, a *cli.App, cl *client.Client, gang *model.Instance) {
	volumes, _ := listDetached(ctx, cl) // error ignored: the note is only an addition
	at := slices.IndexFunc(volumes, func(v model.Volume) bool {
		return v.MayHaveData() && slices.ContainsFunc(gang.GangRanks, func(m model.RankSummary) bool { return m.ID == v.Instance })
	})
	if at >= 0 {
		a.PrintNote("The files of the jobs of %s are kept %s; berth volume ls shows them", gang.Name, volumeRetentionText(&volumes[at]))
	}
}
