package workload

import (
	"slices"
	"strings"

	"berth/model"
	"berth/model/redact"
)

// commandsGetPrivateData reports whether the commands in berth.yaml would have access to private data other than the
// project's own files, such as secrets, shares or another job's results. That access may be granted by berth.yaml
// itself, the command line, an existing instance or the template t.
func (n *createFlags) commandsGetPrivateData(t *model.Template) bool {
	// With --recreate, the request has the old instance's volume, where people keep their work and their logins.
	reusesVolume := n.request.Volume != ""

	return reusesVolume ||
		n.file.requestsPrivateData() ||
		n.flagsPassPrivateData() ||
		n.flagsPassSecretValues() ||
		givesClusterAccess(&t.Spec)
}

// requestsPrivateData reports whether any part of the file asks for something private. It isn't enough to look at one
// task, because all tasks share the setup and the repository's cache.
func (f *berthFile) requestsPrivateData() bool {
	return slices.ContainsFunc(append([]task{f.shared}, f.tasks...), func(t task) bool {
		var r requestFlags
		_ = f.apply(&t, &r) // checked when the file was read

		readsLocalEnv := len(r.env.files) > 0 || anyLacksValue(r.env.variables) || anyLacksValue(r.variables)
		readsResults := len(r.request.After) > 0
		return readsLocalEnv || readsResults || givesClusterAccess(&r.request.Spec)
	})
}

// flagsPassSecretValues reports whether the command line may pass a secret's value. That's the case if --env sets a
// variable whose name looks like a secret's. It's also the case if --var takes a template variable's value from this
// machine, because that's how secret template variables are set.
func (n *createFlags) flagsPassSecretValues() bool {
	return slices.ContainsFunc(n.env.variables, redact.IsSecretVariable) || anyLacksValue(n.variables)
}

// givesClusterAccess reports whether spec gives a container secrets, shares, a named cache or API access.
func givesClusterAccess(spec *model.Spec) bool {
	apiAccess := spec.API != "" && spec.API != model.APINone
	return len(spec.Secrets) > 0 || len(spec.Shares) > 0 || isSharedCache(spec.Cache) || apiAccess
}

// anyLacksValue reports whether any of the variables is a bare NAME, which takes its value from this machine.
func anyLacksValue(variables []string) bool {
	return slices.ContainsFunc(variables, func(text string) bool { return !strings.Contains(text, "=") })
}
