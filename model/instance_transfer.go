package model

import (
	"slices"

	"berth/model/process"
)

// TransferOwnershipRequest hands an instance or a detached volume (one without an instance) over to another member of the workspace.
type TransferOwnershipRequest struct {
	To           string `json:"to" required:"true" doc:"new owner"`
	AllowSecrets bool   `json:"allow_secrets,omitempty" doc:"skip scanning for the owner's secrets"`
}

// RenderForNewOwner returns the variables, the environment and the secrets that an instance of the template has after a
// transfer. The public keys of the old owner are left out, and the environment is that of the template alone.
// oldSecrets has the secret variables of the old instance. The new owner doesn't get their values. They are replaced by
// random values, not emptied, because an empty password may let everybody in. A plain variable that was added to the
// template later gets its default.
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
			variables[v.Name] = v.Default
		}
	}

	for name, secret := range oldSecrets {
		if secret.Reveal() != "" {
			secret = NewSecret(random())
		}
		if secrets[name].Reveal() == "" {
			secrets[name] = secret
		}
	}

	for _, e := range t.Env {
		env = append(env, process.EnvVar{
			Name:   e.Name,
			Value:  expandForNode(e.Value, variables, secrets),
			Expand: e.Expand,
		})
	}
	return variables, env, secrets
}

// isForSSHKey reports whether the value of a variable is a public key, by the type or by the use of the variable.
func (t *Template) isForSSHKey(v *Variable) bool {
	return v.Type == VarPublicKey || slices.ContainsFunc(t.Env, func(e process.EnvVar) bool {
		return e.Name == sshKeyVariable && slices.Contains(placeholderNames(e.Value), v.Name)
	})
}
