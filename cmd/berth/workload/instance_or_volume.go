package workload

import (
	"context"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// instanceOrVolume is what an argument of berth keep or berth transfer refers to. Either instance or volume is set.
type instanceOrVolume struct {
	instance *model.Instance
	volume   *model.Volume

	// namesake is a volume that the argument could also mean: one left behind by a deleted instance with the same name
	// and owner as this instance. It's nil if there is none.
	namesake *model.Volume
}

// findInstanceOrVolume looks up ref as an instance or job and, if there is none, as a volume. To select a volume that
// has the same name as an instance, use its ID.
func findInstanceOrVolume(ctx context.Context, cl *client.Client, ref string) (instanceOrVolume, error) {
	inst, err := cl.Instances.Get(ctx, ref)
	if model.CodeOf(err) == model.CodeNotFound {
		v, volumeErr := cl.Volumes.Get(ctx, ref)
		if model.CodeOf(volumeErr) == model.CodeNotFound {
			return instanceOrVolume{}, err // neither exists, so report the missing instance
		}
		return instanceOrVolume{volume: v}, volumeErr
	}
	if err != nil {
		return instanceOrVolume{}, err
	}

	found := instanceOrVolume{instance: inst}
	if inst.ID == model.CanonicalID(ref) {
		return found, nil
	}

	// ref is a name, so it could also refer to the volume of a deleted instance.
	volumes, err := cli.ListAll(ctx, cl.Volumes, client.ListOptions{Workspace: inst.Workspace, Detached: true})
	if err != nil {
		return found, err
	}
	for i := range volumes {
		v := &volumes[i]
		sameName := v.Name == inst.Name && v.Owner == inst.Owner && v.Instance != inst.ID
		isTemporary := v.ShowsBackup != "" // restored only to read files from a backup
		holdsFiles := v.MayHaveData() && !v.Purging && !isTemporary
		if sameName && holdsFiles {
			found.namesake = v
		}
	}
	return found, nil
}

// do performs an action that instances and volumes both have.
func (found instanceOrVolume) do(ctx context.Context, cl *client.Client, action string, request any) error {
	if found.volume != nil {
		_, err := cl.Volumes.DoWith(ctx, found.volume.ID, action, request)
		return err
	}
	_, err := cl.Instances.DoWith(ctx, found.instance.ID, action, request)
	return err
}

// instanceAndVolumeNames lists instances, jobs and detached volumes, for shell completion.
func instanceAndVolumeNames(ctx context.Context, cl *client.Client) ([]string, error) {
	instances, err := cli.InstanceNames(ctx, cl)
	if err != nil {
		return nil, err
	}
	volumes, err := detachedVolumeNames(ctx, cl)
	if err != nil {
		return nil, err
	}

	names := slices.Concat(instances, volumes)
	slices.Sort(names)
	return slices.Compact(names), nil
}
