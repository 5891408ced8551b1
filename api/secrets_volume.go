package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"berth/model"
	"berth/model/process"
	"berth/model/redact"
	"berth/model/sealedenv"
	"berth/state"
)

// Files outlive the run that wrote them, and a later run can print them or report them as metrics. So whatever a reader
// gets from a job has to be free of the secrets of every run that came before it on the same files.

// SecretsInResults returns the values to hide from a reader of the results on a volume. It fails with CodeDenied if
// some of them are no longer known.
func (v *View) SecretsInResults(volume *model.Volume) ([]string, error) {
	job := cmp.Or(state.InstanceOrTask(v.View, volume.Instance), v.Instance(volume.Job), &model.Instance{})
	runs, complete := v.runsBehind(volume.Workspace, volume.ID)
	return v.secretsInFiles("these results", volume.Ownership(), job, runs, complete)
}

// SecretsInMetrics is like SecretsInResults for the metrics of one of job's runs.
func (v *View) SecretsInMetrics(job *model.Instance, run *model.Run) ([]string, error) {
	runs, complete := v.runsUpTo(run)
	return v.secretsInFiles("these metrics", job.Ownership(), job, runs, complete)
}

// SecretsInLog is like SecretsInResults for the log of one of job's runs. It includes short and ordinary values, since
// hiding too much does little harm in a log.
func (v *View) SecretsInLog(job *model.Instance, run *model.Run) ([]string, error) {
	ofRun, err := v.SecretsOfRun(job, run)
	if err != nil {
		return nil, err
	}

	runs, complete := v.runsUpTo(run)
	given, err := v.secretsGivenTo("this log", job.Ownership(), job, runs, complete)
	if err != nil {
		return nil, err
	}

	given.sealed = slices.AppendSeq(given.sealed, maps.Values(ofRun))
	return v.reveal(given, redact.HiddenValues)
}

// EnvOn returns the environment variables of all the known runs that may have written to a volume's files.
func (v *View) EnvOn(volume *model.Volume) (env []process.EnvVar) {
	runs, _ := v.runsBehind(volume.Workspace, volume.ID)
	for _, run := range runs {
		env = append(env, run.Spec.Env...)
	}
	return env
}

// secretsInFiles returns the secrets that job and runs were given, along with the owner's other stored secrets, which
// can get into files by other routes.
func (v *View) secretsInFiles(
	what string, owner model.Ownership, job *model.Instance, runs []*model.Run, complete bool,
) ([]string, error) {
	given, err := v.secretsGivenTo(what, owner, job, runs, complete)
	if err != nil {
		return nil, err
	}

	for s := range v.Secrets(owner.Workspace, owner.Owner) {
		if s.Owner != "" {
			given.addStored(s)
		}
	}
	return v.reveal(given, redact.EnvSecrets)
}

// givenSecrets holds the secrets of some runs, in the forms in which berth keeps them.
type givenSecrets struct {
	env    []process.EnvVar     // includes the variables that aren't secret
	sealed []model.SealedSecret // stored secrets, and the secret variables of templates
	tokens []string             // API tokens
}

// addStored adds a stored secret's current and earlier values.
func (g *givenSecrets) addStored(s *model.NamedSecret) {
	g.sealed = append(g.sealed, s.Value)
	g.sealed = append(g.sealed, s.Earlier...)
}

// secretsGivenTo collects the secrets of job and runs, without the workspace's, which every member can use. complete
// says whether runs has all the runs that matter. what names the output in the error for a value that isn't known.
func (v *View) secretsGivenTo(
	what string, owner model.Ownership, job *model.Instance, runs []*model.Run, complete bool,
) (*givenSecrets, error) {
	given := &givenSecrets{env: slices.Clone(job.Spec.Env), sealed: slices.Collect(maps.Values(job.Secrets))}
	usesStored := len(job.Spec.Secrets) > 0
	for _, run := range runs {
		given.env = append(given.env, run.Spec.Env...)
		if run.Spec.API != "" {
			given.tokens = append(given.tokens, model.AllRunTokens(v.Service.Cluster, run.ID)...)
		}

		runOwner := run.User
		if inst := cmp.Or(v.Instance(run.Instance), v.Instance(run.Array)); inst != nil {
			if state.JobOf(v, inst).EnvChanges.HidesSecretsOf(run) {
				return nil, redactionError(what, "a secret variable was changed after the run started", owner.Owner, job)
			}
			runOwner = inst.Owner
			given.sealed = slices.AppendSeq(given.sealed, maps.Values(inst.Secrets))
		}

		// The transfer has searched the files for a previous owner's stored secrets, unless an admin waived that.
		transferred := run.Instance != job.ID &&
			strings.TrimPrefix(runOwner, model.FormerUserPrefix) != strings.TrimPrefix(owner.Owner, model.FormerUserPrefix)
		if transferred {
			continue
		}

		for _, ref := range run.Spec.Secrets {
			if slices.Contains(run.SharedSecrets, ref.Name) {
				continue
			}
			s, err := v.Secret(&model.Instance{Workspace: owner.Workspace, Owner: owner.Owner}, ref.Name)
			if err != nil || !hasValueOf(s, run) {
				return nil, redactionError(what, "a secret was changed or deleted after the run started", owner.Owner, job)
			}
			given.addStored(s)
			usesStored = true
		}
	}

	// A missing run may have had other values than the remaining ones. If those have no secrets at all, assume that it
	// had none either. Otherwise, every job that was ever restarted would become private with age.
	if !complete && (usesStored || sealedenv.HasSecrets(given.env)) {
		return nil, redactionError(what, "the secrets of an earlier run are no longer known", owner.Owner, job)
	}
	return given, nil
}

// hasValueOf reports whether s, a user's secret, is sure to have the value that run got as its current value or as one
// of its earlier ones.
func hasValueOf(s *model.NamedSecret, run *model.Run) bool {
	if s.Owner == "" {
		return false // the workspace's secret has taken the place of the user's
	}
	if s.ModifyIndex <= run.Epoch.Index {
		return true
	}

	createdAgain := len(s.Earlier) == 0 || s.CreatedAt.After(run.Times.Assigned)
	mayHaveDropped := len(s.Earlier) >= model.MaxEarlierValues
	return !createdAgain && !mayHaveDropped
}

// redactionError returns the error for a reader of output that may have a secret that berth can't recognize.
func redactionError(what, why, owner string, job *model.Instance) error {
	advice := fmt.Sprintf("Only %s and workspace owners and admins have access", owner)
	if !strings.HasPrefix(owner, model.FormerUserPrefix) {
		advice += fmt.Sprintf(". Ask %s for a copy, or to run `berth run --like %s --access results=members`", owner, job.Name)
	}
	return model.Errorf(model.CodeDenied, "can't redact %s: %s", what, why).Advise("%s", advice)
}

// reveal returns the plaintext of the secrets, without duplicates. pick chooses among the environment variables.
func (v *View) reveal(given *givenSecrets, pick func([]process.EnvVar) map[string][]string) ([]string, error) {
	env, err := sealedenv.Open(v.Service.Cluster, distinctVariables(given.env))
	if err != nil {
		return nil, err
	}

	values := slices.Clone(given.tokens)
	for _, picked := range pick(env) {
		values = append(values, picked...)
	}
	for _, sealed := range given.sealed {
		secret, err := v.Service.Cluster.Open(sealed)
		if err != nil {
			return nil, err
		}
		values = append(values, secret.Reveal())
	}

	slices.Sort(values)
	return slices.Compact(values), nil
}

// runsUpTo returns run and the earlier runs whose files it could read. complete is as for runsBehind.
func (v *View) runsUpTo(run *model.Run) (runs []*model.Run, complete bool) {
	if run.Volume == "" {
		return []*model.Run{run}, true
	}

	runs, complete = v.runsBehind(run.Workspace, run.Volume)
	earlier := slices.DeleteFunc(runs, func(r *model.Run) bool { return r.Epoch.Index >= run.Epoch.Index })
	return append(earlier, run), complete
}

// runsBehind returns the runs that may have written to a volume's files: those that used the volume, and those behind
// the backup that it was restored from. The volume may have been deleted. complete is false if some of the runs can't
// be found, because they have expired from the history or the backup is gone.
func (v *View) runsBehind(workspace, volumeID string) (runs []*model.Run, complete bool) {
	complete = true
	seen := map[string]bool{}
	for id := volumeID; id != "" && !seen[id]; {
		seen[id] = true
		onVolume := slices.Collect(v.RunsOn(&model.Volume{ID: id, Workspace: workspace}))
		runs = append(runs, onVolume...)

		first := v.Run(id) // a volume has the same ID as its first run
		followsMissingRun := func(run *model.Run) bool { return run.Replaces != "" && v.Run(run.Replaces) == nil }
		if first == nil || slices.ContainsFunc(onVolume, followsMissingRun) {
			complete = false
		}

		volume := v.Volume(id)
		if volume != nil && volume.RestoredFrom == "" {
			break // the volume started out empty
		}
		if volume != nil && v.Backup(volume.RestoredFrom) != nil {
			id = v.Backup(volume.RestoredFrom).Subject.ID
			continue
		}

		// With no record of where the files came from, assume that they're from the job's previous volume.
		id = v.previousVolume(first)
		if id == "" && volume != nil {
			complete = false
		}
	}
	return runs, complete
}

// previousVolume returns the ID of the volume that an instance used before the run first, or "" if there is none. first
// may be nil.
func (v *View) previousVolume(first *model.Run) string {
	if first == nil {
		return ""
	}
	for run := v.Run(first.Replaces); run != nil; run = v.Run(run.Replaces) {
		if run.Volume != "" {
			return run.Volume
		}
	}
	return ""
}
