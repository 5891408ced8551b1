package native

import (
	"cmp"
	"compress/gzip"
	"context"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"berth/api"
	"berth/api/images"
	"berth/cluster/transfer"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/process"
	"berth/runtime"
)

// A transfer gives an instance or volume to another user. Its files, image or settings may contain the previous owner's
// private values, such as the values of their secrets. This file searches for those values before the transfer.

// generatedValue matches the secrets that berth generates with rand.Text.
var generatedValue = regexp.MustCompile(`(?i)^[A-Z2-7]{26}$`)

// checkInstanceForSecrets returns an error if transferring an instance would hand one of its owner's secrets to the new
// owner. It also replaces outdated backups, which could still contain secrets. variables holds the template variables
// that the new owner will get. image is nil unless a private image is transferred too.
func checkInstanceForSecrets(
	ctx context.Context, v *api.View, inst *model.Instance, variables map[string]string, image *images.Transfer,
	request model.TransferOwnershipRequest,
) error {
	values, err := privateValuesOf(v, inst)
	if err != nil {
		return err
	}
	if image != nil {
		if err := image.CheckForSecrets(ctx, v, values); err != nil {
			return err
		}
	}

	if err := checkSecretsExist(v, inst.Name, inst); err != nil {
		return err
	}
	search := secretscan.NewSearch(values)
	if err := searchInstance(ctx, v, inst, variables, search); err != nil {
		return err
	}
	if err := searchVolumes(ctx, v, inst.Name, transferredVolumes(v, inst), search, request); err != nil {
		return err
	}
	return refreshBackups(ctx, v, transferredVolumes(v, inst))
}

// checkSecretsExist returns an error if an instance used a secret that has been deleted, because there's no way to
// search for its value. Removing a user deletes all of their secrets. subject names the instance in the error.
func checkSecretsExist(v *api.View, subject string, inst *model.Instance) error {
	for _, used := range inst.Spec.Secrets {
		if _, err := v.Secret(inst, used.Name); err != nil {
			reason := model.Errorf(model.CodeConflict,
				"secret %s was deleted, but its value may still be in the instance's files", used.Name)
			return api.SearchError(subject, reason)
		}
	}
	return nil
}

// privateValuesOf returns the owner's private values that an instance's files or image may contain.
func privateValuesOf(v *api.View, inst *model.Instance) (map[string][]string, error) {
	values, err := v.PrivateValues(inst.Workspace, inst.Owner, inst.Secrets, envOfInstance(v, inst))
	if err != nil {
		return nil, err
	}

	// Skip generated secrets. A notebook's token is in its files, but it's worthless once the transfer replaces it.
	for name := range inst.Secrets {
		if isGenerated(v, inst, name) {
			values[name] = slices.DeleteFunc(values[name], generatedValue.MatchString)
		}
	}
	return values, nil
}

// searchInstance returns an error if search finds a secret in an instance's settings or upload, or if its
// files can't be searched yet.
func searchInstance(
	ctx context.Context, v *api.View, inst *model.Instance, variables map[string]string, search secretscan.Search,
) error {
	scanner := secretscan.NewScanner(search)
	settings := strings.NewReader(transferredSettings(inst, variables))
	if err := scanner.Scan(ctx, "its command or settings", settings); err != nil {
		return err
	}

	// The upload is the archive of files that was submitted with the instance. Scan it only if state.TransferInstance
	// will pass it on to the new owner, which it does under this same condition.
	if upload := inst.Spec.Upload; upload != nil && inst.Code == nil && !search.IsEmpty() {
		err := scanUpload(ctx, v, scanner, upload)
		if err != nil && model.CodeOf(err) != model.CodeNotFound {
			return api.SearchError(inst.Name, err)
		}
	}

	if found := scanner.Findings(); len(found) > 0 {
		return secretsFound(inst.Name, found)
	}
	if inst.FromBackup != "" && v.Volume(inst.Volume) == nil {
		reason := model.Errorf(model.CodeConflict, "its files haven't been restored from backup yet")
		return api.SearchError(inst.Name, reason)
	}
	return nil
}

// envOfInstance returns the environment variables of an instance, its latest run and the earlier runs on its volumes,
// which can differ after an update.
func envOfInstance(v *api.View, inst *model.Instance) []process.EnvVar {
	env := slices.Clone(inst.Spec.Env)
	if run := v.Run(inst.Run); run != nil {
		env = append(env, run.Spec.Env...)
	}
	for _, volume := range transferredVolumes(v, inst) {
		env = append(env, v.EnvOn(volume)...)
	}
	return env
}

// privateValuesOn returns the private values that a volume's files may contain.
func privateValuesOn(v *api.View, volume *model.Volume) (map[string][]string, error) {
	job := cmp.Or(v.Instance(volume.Instance), v.Instance(volume.Job), &model.Instance{})
	env := slices.Concat(job.Spec.Env, lastKnownRun(v, volume).Spec.Env, v.EnvOn(volume))
	return v.PrivateValues(volume.Workspace, volume.Owner, job.Secrets, env)
}

func scanUpload(ctx context.Context, v *api.View, scanner *secretscan.Scanner, upload *model.Upload) error {
	ctx, cancel := context.WithTimeout(ctx, secretscan.MaxTime)
	defer cancel()

	archive, err := gzip.NewReader(transfer.OpenUpload(ctx, v.Service.Cluster, upload))
	if err != nil {
		return err
	}
	return scanner.ScanTar(ctx, archive)
}

// transferredSettings returns all of the free-form text that an instance's new owner gets, joined into one string.
func transferredSettings(inst *model.Instance, variables map[string]string) string {
	texts := slices.Concat(inst.Spec.Entrypoint, inst.Spec.Command, []string{inst.Description})
	texts = slices.AppendSeq(texts, maps.Values(variables))
	if inst.JobArray != nil {
		for _, axis := range inst.JobArray.Sweep {
			texts = append(texts, axis.Values...)
		}
	}
	return strings.Join(texts, " ")
}

// transferredVolumes returns the volumes that are transferred with an instance, including those of a job's tasks or
// ranks.
func transferredVolumes(v *api.View, inst *model.Instance) (volumes []*model.Volume) {
	byInstance := volumesByInstance(v, inst)
	for _, id := range slices.Sorted(maps.Keys(byInstance)) {
		volumes = append(volumes, byInstance[id]...)
	}

	// A detached volume stays with its owner, unless it belongs to a job.
	return slices.DeleteFunc(volumes, func(volume *model.Volume) bool { return volume.Detached && volume.Job == "" })
}

// checkVolumeForSecrets is like checkInstanceForSecrets, but for a detached volume.
func checkVolumeForSecrets(
	ctx context.Context, v *api.View, volume *model.Volume, request model.TransferOwnershipRequest,
) error {
	subject := "the volume for " + volume.Name

	// The volume has no instance, so build a stand-in from its last run.
	standIn := &model.Instance{Workspace: volume.Workspace, Owner: volume.Owner, Spec: lastKnownRun(v, volume).Spec}
	if err := checkSecretsExist(v, subject, standIn); err != nil {
		return err
	}

	values, err := privateValuesOn(v, volume)
	if err != nil {
		return err
	}

	volumes := []*model.Volume{volume}
	if err := searchVolumes(ctx, v, subject, volumes, secretscan.NewSearch(values), request); err != nil {
		return err
	}
	return refreshBackups(ctx, v, volumes)
}

// searchVolumes returns an error if search finds a secret on any of the volumes, or if they have logins that request
// doesn't ask to delete. subject names the volumes in the error.
func searchVolumes(
	ctx context.Context, v *api.View, subject string, volumes []*model.Volume, search secretscan.Search,
	request model.TransferOwnershipRequest,
) error {
	var logins []string
	for _, volume := range volumes {
		found, err := searchVolume(ctx, v, volume, search, secretscan.Logins{})
		if err != nil {
			return api.SearchError(subject, v.ShutdownError(err))
		}

		logins = append(logins, personalFiles(found)...)
		found = slices.DeleteFunc(found, func(f secretscan.Finding) bool { return f.IsPersonal })
		if len(found) > 0 {
			return secretsFound(subject, found)
		}
	}

	if len(logins) > 0 && !request.DeleteLogins {
		return model.Errorf(model.CodeConflict,
			"can't transfer %s: these files may hold its owner's logins or history: %s", subject, joinPaths(logins)).
			Advise("To delete them and transfer the rest, add --delete-logins. To hand them over too, add --allow-secrets")
	}
	return nil
}

// searchVolume searches a volume for secrets and logins. It fills in the directories in logins.
func searchVolume(
	ctx context.Context, v *api.View, volume *model.Volume, search secretscan.Search, logins secretscan.Logins,
) ([]secretscan.Finding, error) {
	neverCreated := !volume.OnDisk && !volume.IsLost() && volume.RestoredFrom == ""
	if neverCreated {
		return nil, nil
	}

	last := lastKnownRun(v, volume)
	logins.DataDir = last.Spec.DataDir()
	for _, variable := range last.Spec.Env {
		if variable.Name == "HOME" {
			logins.Home = variable.Value
		}
	}
	search.Logins = &logins

	files, err := findStoredFiles(v, volume, last)
	if err != nil {
		return nil, err
	}

	disk, err := files.open(ctx)
	if err != nil {
		return nil, err
	}

	found, err := files.agent.FindSecrets(ctx, model.SecretSearch{Disk: disk, Search: search})
	for i := range found {
		found[i].File = pathInContainer(found[i].File, last.Spec.DataDir())
	}
	return found, err
}

// pathInContainer translates a path on a volume to the path that its owner sees in the container.
func pathInContainer(name, dataDir string) string {
	rootLayer := path.Join(runtime.DiskRoot, runtime.LayerUpper)
	mountPoints := map[string]string{
		runtime.DiskData:     dataDir,
		runtime.DiskResults:  runtime.ResultsPath,
		runtime.DiskPrevious: runtime.PreviousPath,
		rootLayer:            "/",
	}
	for dir, mountPoint := range mountPoints {
		if relative, ok := strings.CutPrefix(name, "/"+dir+"/"); ok {
			return path.Join(mountPoint, relative)
		}
	}
	return name
}

func secretsFound(subject string, found []secretscan.Finding) error {
	return model.Errorf(model.CodeConflict, "can't transfer %s: found %s", subject, api.DescribeFindings(found)).
		Advise("Remove the secret first, or add --allow-secrets to transfer it anyway")
}
