package model

import (
	"slices"

	"berth/model/process"
)

// EnvChanges records when a job's environment variables last changed, as indexes of log entries.
//
// To save space, an ended task's run doesn't keep its variables, and neither does a replaced run that has large ones.
// The job's variables stand in for them, but only until they change.
type EnvChanges struct {
	Any    uint64 `cbor:"1,keyasint,omitempty"`
	Secret uint64 `cbor:"2,keyasint,omitempty"` // the last change that replaced or removed a secret value
}

// After returns the record after the log entry at index has replaced the variables in before with those in after.
func (c EnvChanges) After(index uint64, before, after []process.EnvVar) EnvChanges {
	if slices.Equal(before, after) {
		return c
	}

	c.Any = index
	for _, v := range before {
		if v.Sealed != "" && !slices.Contains(after, v) {
			c.Secret = index
		}
	}
	return c
}

// HidesEnvOf reports whether the variables of one of the job's runs are no longer known.
func (c EnvChanges) HidesEnvOf(run *Run) bool { return run.reliedOnJobEnvAt(c.Any) }

// HidesSecretsOf is like HidesEnvOf for only the secret variables.
func (c EnvChanges) HidesSecretsOf(run *Run) bool { return run.reliedOnJobEnvAt(c.Secret) }

// reliedOnJobEnvAt reports whether the run has no variables of its own, and was placed before the log entry at index.
func (r *Run) reliedOnJobEnvAt(index uint64) bool {
	placedBefore := r.Epoch.Index != 0 && r.Epoch.Index < index
	return placedBefore && len(r.Spec.Env) == 0
}
