package redact

import (
	"regexp"
	"strings"

	"berth/internal/secretscan"
	"berth/model/process"
)

var (
	// secretName matches variable names that usually hold a secret.
	secretName = regexp.MustCompile(`(?i)(token|secret|password|passwd|credentials?|(api|access|private|secret)_?key)$`)

	// passwordInURL matches the credentials in a URL like postgres://user:password@host, and captures the password.
	passwordInURL = regexp.MustCompile(`://[^/@:]*:([^/@]+)@`)

	// harmlessValue matches values that aren't secrets even if the variable is named like one: a language model's
	// special token (EOS_TOKEN=</s>), the path of a key file, or a reference to a template variable.
	harmlessValue = regexp.MustCompile(
		`^[<\[].*[>\]]$|^[~.]*/[\w./-]*\.\w+$|^[\w./-]+\.(json|pem|key|txt|toml|ya?ml)$|\$\{\w+\}`)
)

// IsSecretVariable reports whether text contains a URL with a password, or is NAME=VALUE with a name that's typical of
// a secret, such as HF_TOKEN, PGPASSWORD or WANDB_API_KEY.
func IsSecretVariable(text string) bool {
	name, _, hasValue := strings.Cut(text, "=")
	if hasValue && secretName.MatchString(name) {
		return true
	}
	return passwordInURL.MatchString(text)
}

// EnvSecrets finds likely credentials in ordinary environment variables, and returns them keyed by variable name.
// People who are used to Docker pass credentials with --env and --env-file instead of storing them as secrets. Because
// this is only a guess, EnvSecrets skips values that are common enough to appear in unrelated files.
func EnvSecrets(env []process.EnvVar) map[string][]string {
	found := map[string][]string{}
	for _, v := range env {
		if !IsSecretVariable(v.Name+"="+v.Value) || harmlessValue.MatchString(v.Value) {
			continue
		}

		values := []string{v.Value}
		if match := passwordInURL.FindStringSubmatch(v.Value); match != nil {
			values = append(values, match[1])
		}

		for _, value := range values {
			distinctive := len(secretscan.Forms(value)) > 0 // Forms returns nothing for trivial values
			if distinctive {
				found[v.Name] = append(found[v.Name], value)
			}
		}
	}
	return found
}
