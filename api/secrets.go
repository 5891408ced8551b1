package api

import (
	"iter"
	"slices"
	"strings"

	"berth/internal/secretscan"
	"berth/internal/words"
	"berth/model"
	"berth/model/process"
	"berth/model/redact"
	"berth/model/sealedenv"
	"berth/state/memdb"
)

// PrivateValues returns the secret values to scan for before a user's files are shared with others, keyed by secret
// name. The values come from:
//   - the user's own secrets, both current and previous values;
//   - variables, which holds an instance's secret variables;
//   - any credentials in env, the instance's environment.
//
// The workspace's shared secrets aren't included, because every member can use them.
func (v *View) PrivateValues(workspace, user string, variables map[string]model.SealedSecret,
	env []process.EnvVar) (map[string][]string, error) {
	return v.privateValues(v.Secrets(workspace, user), variables, env)
}

// ReceivedValues is like PrivateValues for an instance, but leaves out the owner's secrets that spec doesn't ask for.
// That isn't enough before files are shared, because a secret can also get into them by other routes.
func (v *View) ReceivedValues(inst *model.Instance, spec *model.RunSpec,
	env []process.EnvVar) (map[string][]string, error) {
	received := memdb.Filter(v.Secrets(inst.Workspace, inst.Owner), func(s *model.NamedSecret) bool {
		return slices.ContainsFunc(spec.Secrets, func(ref model.SecretRef) bool { return ref.Name == s.Name })
	})
	return v.privateValues(received, inst.Secrets, env)
}

func (v *View) privateValues(secrets iter.Seq[*model.NamedSecret], variables map[string]model.SealedSecret,
	env []process.EnvVar) (map[string][]string, error) {
	sealed := map[string][]model.SealedSecret{}
	for s := range secrets {
		if personal := s.Owner != ""; personal {
			sealed[s.Name] = append([]model.SealedSecret{s.Value}, s.Earlier...)
		}
	}
	for name, value := range variables {
		sealed[name] = append(sealed[name], value)
	}

	env, err := sealedenv.Open(v.Service.Cluster, distinctVariables(env))
	if err != nil {
		return nil, err
	}

	values := redact.EnvSecrets(env)
	for name, versions := range sealed {
		for _, value := range versions {
			secret, err := v.Service.Cluster.Open(value)
			if err != nil {
				return nil, err
			}
			values[name] = append(values[name], secret.Reveal())
		}
	}
	return values, nil
}

// distinctVariables returns a copy of env without repeats. The runs of a job mostly have the same variables.
func distinctVariables(env []process.EnvVar) (distinct []process.EnvVar) {
	seen := map[process.EnvVar]bool{}
	for _, variable := range env {
		if !seen[variable] {
			seen[variable] = true
			distinct = append(distinct, variable)
		}
	}
	return distinct
}

// DescribeFindings returns a phrase such as "secret TOKEN in /etc/pip.conf".
func DescribeFindings(findings []secretscan.Finding) string {
	const maxListed = 3
	var phrases []string
	for _, f := range findings[:min(len(findings), maxListed)] {
		phrases = append(phrases, "secret "+f.Secret+" in "+f.File)
	}
	if len(findings) > maxListed {
		phrases = append(phrases, "and more")
	}
	return words.Sanitize(strings.Join(phrases, ", "))
}

// SearchError returns the error to report when a scan for secrets fails with err. what describes the thing that was
// being scanned before it could be shared.
func SearchError(what string, err error) error {
	return model.Errorf(model.CodeConflict, "can't check %s for secrets: %s", what, model.ErrorOf(err).Message).
		Advise("To skip the check, add --allow-secrets")
}
