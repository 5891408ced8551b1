package model

import (
	"slices"

	"berth/model/process"
)

// TransferOwnershipRequest hands an instance or a detached volume (one without an instance) over to another member of
// the workspace.
type TransferOwnershipRequest struct {
	To           string `json:"to" required:"true" doc:"new owner"`
	AllowSecrets bool   `json:"allow_secrets,omitempty" doc:"skip scanning for the owner's secrets and logins"`
	DeleteLogins bool   `json:"delete_logins,omitempty" doc:"delete the hidden files in home directories that may hold the owner's logins or history"`
}

// RenderForNewOwner returns the variables, environment and secrets for an instance of the template after a transfer.
// It drops the old owner's public keys, and takes the environment from the template alone.
//
// oldSecrets holds the old instance's secret variables, whose values the new owner must not learn. They're replaced
// with values from random rather than cleared, because an empty password might let everyone in.
func (t *Template) RenderForNewOwner(
	old *Instance, oldSecrets map[string]Secret, random func() string,
) (variables map[string]string, env []process.EnvVar, secrets map[string]Secret) {
	variables = map[string]string{}
	secrets = map[string]Secret{}
	for _, v := range t.Variables {
		value, known := old.Template.Variables[v.Name]
		switch {
		case v.Type == VarSecret && (v.Generate || v.Required || v.Default != ""):
			secrets[v.Name] = NewSecret(random())
		case v.Type == VarSecret:
			secrets[v.Name] = NewSecret("")
		case t.isForSSHKey(&v):
			variables[v.Name] = ""
		case known:
			variables[v.Name] = value
		default:
			variables[v.Name] = v.Default // The variable was added to the template later.
		}
	}

	// Carry over the old secrets' names, but never their values. A secret that had a value must get a new one, even if
	// the template doesn't require it.
	for name, oldSecret := range oldSecrets {
		replacement := oldSecret // an empty secret stays empty
		if oldSecret.Reveal() != "" {
			replacement = NewSecret(random())
		}
		if secrets[name].Reveal() == "" { // the loop above didn't give it a value
			secrets[name] = replacement
		}
	}

	// Rebuild the environment from the template, with the new values.
	for _, e := range t.Env {
		env = append(env, process.EnvVar{
			Name:   e.Name,
			Value:  expandForNode(e.Value, variables, secrets),
			Expand: e.Expand,
		})
	}
	return variables, env, secrets
}

// isForSSHKey reports whether a variable holds a public key, judging by its type or by how the template uses it.
func (t *Template) isForSSHKey(v *Variable) bool {
	if v.Type == VarPublicKey {
		return true
	}
	return slices.ContainsFunc(t.Env, func(e process.EnvVar) bool {
		return e.Name == sshKeyVariable && slices.Contains(placeholderNames(e.Value), v.Name)
	})
}
