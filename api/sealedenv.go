package api

import (
	"slices"

	"berth/model"
	"berth/model/process"
	"berth/model/sealedenv"
	"berth/state"
)

// Every environment that a request brings passes through OpenRequestEnv, and every environment that a handler puts into
// a command passes through SealEnv. Package sealedenv decides which variables are secret.

// OpenRequestEnv returns the variables of a request with all their values in plaintext. A client can't read a secret
// value, but it can send back the sealed text from the overrides of one of the caller's instances in the workspace.
// The mask alone is rejected, so that it never replaces a value.
func (v *View) OpenRequestEnv(workspace string, env []process.EnvVar) ([]process.EnvVar, error) {
	caller := sealedenv.Owner{Workspace: workspace, User: v.Caller.User}
	insideContainer := v.Caller.Run != ""

	opened := slices.Clone(env)
	for i, variable := range env {
		if sealedenv.IsMasked(variable) {
			return nil, unreadableVariableError(variable.Name)
		}
		if variable.Sealed == "" {
			continue
		}

		own, err := sealedenv.OpenOwn(v.Service.Cluster, caller, variable)
		if err != nil || insideContainer {
			return nil, unreadableVariableError(variable.Name)
		}
		opened[i] = own
	}
	return opened, nil
}

func unreadableVariableError(name string) error {
	return model.InvalidField("env", "the value of %.60s is secret and can't be copied", name).
		Advise("Set it again, e.g. with --env %.60s", name)
}

// SealEnv returns the variables in the form that's stored. Until all servers can read sealed values, that's plaintext,
// which the leader seals after the upgrade.
func (v *View) SealEnv(owner sealedenv.Owner, env []process.EnvVar) []process.EnvVar {
	if v.Cluster().Version < state.SealedVariablesVersion {
		return sealedenv.WithoutMarks(env)
	}
	return sealedenv.Seal(v.Service.Cluster, owner, env)
}
