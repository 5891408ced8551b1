package images

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"
	"strings"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/model/process"
	"berth/model/setupcache"
	"berth/state"
)

// A setup is a job that runs the setup commands in berth.yaml, and whose result is cached as an image. An incremental
// setup is split into steps, and can run on the image of an earlier setup that began with the same steps. That image
// is its starting image.
//
// This file finds cached images, and setup_save.go adds new ones. See guest/setup/DESIGN.md.

// PlanSetup adds the cache keys to a command that creates a setup job, and chooses the job's starting image. It does
// nothing if cmd creates anything else. incremental is nil unless the setup is incremental.
func PlanSetup(v *api.View, cmd *state.CreateInstance, incremental *model.IncrementalSetup) {
	if cmd.Kind != model.KindJob || !setupcache.IsCommand(cmd.Spec.Command) {
		return
	}

	// The key is a checksum of the job's settings and commands.
	job := &model.Instance{
		Workspace:   cmd.Workspace,
		Owner:       v.Caller.User,
		Parent:      v.Caller.Instance,
		Kind:        cmd.Kind,
		Spec:        cmd.Spec,
		Secrets:     cmd.Secrets,
		Resources:   cmd.Resources,
		LocalFolder: cmd.LocalFolder,
	}
	settings := describeSettings(v, job)
	cmd.Setup.Key = fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q", settings, job.Spec.Command)))

	// Starting images are only shared between single jobs that use the same job cache.
	cache := v.SetupCacheID(job)
	hasParts := len(cmd.Ranks) > 0 || cmd.JobArray != nil
	if incremental == nil || cache == "" || hasParts {
		return
	}

	// Compute a checksum for each step. It covers the earlier steps too, so it identifies a prefix of the commands.
	sum := sha256.New()
	fmt.Fprintf(sum, "%q %q", settings, cache)
	for _, step := range incremental.Steps {
		fmt.Fprintf(sum, " %q", step)
		cmd.Setup.Steps = append(cmd.Setup.Steps, fmt.Sprintf("%.16x", sum.Sum(nil)))
	}

	if incremental.Rebuild {
		return
	}

	// Start from the newest image that fits.
	for image, name := range usableSetups(v, cmd.Workspace) {
		// If the earlier setup wrote to what's now the data directory, the job's volume would hide those files.
		hidden := slices.Contains(name.Setup.Observation.ChangedDirs, cmd.Spec.DataDir())
		if state.CanStartFrom(&cmd.Setup, name) && !hidden {
			cmd.StartingImage = image
			return
		}
	}
}

// describeSettings lists everything that a setup job depends on, except its commands and files. The owner and the
// workspace aren't included, because they are the image's scope.
func describeSettings(v *api.View, job *model.Instance) []string {
	spec := &job.Spec
	parts := []string{"image " + spec.ImageDigest}
	for _, variable := range spec.Env {
		if isGenerated(job, variable) {
			continue
		}

		// The keys of stored images depend on this exact text. A sealed value is the same for as long as its plaintext is.
		parts = append(parts, fmt.Sprintf("process.EnvVar{Name:%q, Value:%q, Expand:%t}%s",
			variable.Name, variable.Value, variable.Expand, variable.Sealed))
	}

	for _, ref := range spec.Secrets {
		var version uint64
		if secret, _ := v.Secret(job, ref.Name); secret != nil { // without it, the job can't start anyway
			version = secret.ModifyIndex
		}
		parts = append(parts, fmt.Sprintf("secret %s %s %d", ref.Name, ref.EnvName(), version))
	}

	for _, share := range spec.Shares {
		parts = append(parts, fmt.Sprintf("%#v", share))
	}

	// CUDA extensions are compiled for the GPU that's present.
	if job.Resources.GPUCount > 0 {
		parts = append(parts, "GPU "+job.Resources.GPUType)
	}

	slices.Sort(parts)
	return parts
}

// isGenerated reports whether a variable comes from berth or holds one of the template's secrets, such as a login
// token. Such variables differ between notebooks and jobs, and would keep them from sharing an image.
func isGenerated(job *model.Instance, variable process.EnvVar) bool {
	if strings.HasPrefix(variable.Name, "BERTH_") {
		return true
	}

	name, isReference := strings.CutPrefix(variable.Value, "${")
	_, isSecret := job.Secrets[strings.TrimSuffix(name, "}")]
	return isReference && isSecret
}

// CachedSetups returns the caller's usable images of earlier setups with the same settings and commands, newest first.
// Only the client can tell whether their files match too.
func CachedSetups(v *api.View, workspace string, build *model.SetupBuild) (found []setupcache.CachedSetup) {
	for image, name := range usableSetups(v, workspace) {
		// A clean build is stored under Key, and one that ran on a starting image under ScopedKey.
		if name.Setup.Key == build.Key || name.Setup.Key == build.ScopedKey() {
			found = append(found, setupcache.CachedSetup{
				Image:       image,
				Notice:      name.Setup.Notice,
				Observation: name.Setup.Observation,
			})
		}
	}
	return found
}

// usableSetups returns the caller's setup images, newest first, leaving out those that the caller can't trust or that
// no node can get. It yields each image's name as a request would give it, and its record in the state.
func usableSetups(v *api.View, workspace string) iter.Seq2[string, *model.ImageName] {
	owner := oci.Scope{Workspace: workspace, Owner: v.Caller.User}
	return func(yield func(string, *model.ImageName) bool) {
		for _, name := range v.SetupImages(owner) {
			_, image := oci.CutScope(name.Reference)
			trusted := v.TrustsSetupImage(v.Caller.StateCaller(), name)
			available := v.CanCopyImage(owner, &model.RunSpec{Image: image, ImageDigest: name.Digest})
			if trusted && available && !yield(image, name) {
				return
			}
		}
	}
}

// resolveUnbuiltSetup is the part of resolve for a setup image that no node has. If the image has yet to be built, it
// succeeds without a digest. The state then checks the setup job, and adds the digest once it's known.
func resolveUnbuiltSetup(v *api.View, owner oci.Scope, image string) error {
	job := v.Instance(setupcache.JobOf(image))
	if job == nil || job.Workspace != owner.Workspace || job.Owner != owner.Owner {
		return model.ExpiredSetupError()
	}
	return nil
}

// checkSetupKept returns an error if inst is a finished job whose setup image has been removed. The setup image of any
// other instance counts as in use, and so is never removed.
func checkSetupKept(v *api.View, inst *model.Instance) error {
	job := state.JobOf(v, inst)
	hadSetupImage := setupcache.IsImage(inst.Spec.Image) && inst.Spec.AwaitedSetup() == ""
	if job.EndedAt.IsZero() || !hadSetupImage || v.IsImportedImage(inst.Spec.ImageDigest, inst.Workspace, inst.Owner) {
		return nil
	}

	source := cmp.Or(job.LocalFolder.Path, "the project directory")
	if p := job.Spec.Provenance; p != nil && p.Commit != "" {
		source += fmt.Sprintf(" (it was at commit %.12s)", p.Commit)
	}
	return model.Errorf(model.CodeConflict, "can't rerun %s: its setup image was removed", inst.Name).
		Advise("To rebuild the image, submit the job again with `berth run` in %s", source).
		Advise("To see its command and settings: `berth get %s`", inst.Name)
}
