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
		`^[<\[].*[>\]]$|^[~.]*/[\w./-]*\.\w+$|^[\w./-]+\.(json|pem|key|txt|toml|ya?ml)$|^\$\{\w+\}$`)

	// suggestiveName matches names that often hold a secret, but also hold settings such as NUM_KEY_HEADS=8.
	suggestiveName = regexp.MustCompile(`(?i)[_.-](keys?|pwd)$|^keys?$|(api|access|secret|private)_?key|` +
		`(^|[_.-])(token|secrets?|password|passwd|passphrase|pass|pat|auth|cookie|webhook|dsn|connection_string)($|[_.-])`)

	// credentialValue matches values that are credentials under any name: tokens with a well-known prefix, JSON Web
	// Tokens, private keys, and URLs or connection strings that carry a token.
	credentialValue = regexp.MustCompile(
		`(^|[^\w/.-])(hf_|gh[pousr]_|AKIA|ASIA|AIza)[A-Za-z0-9]{16}|` +
			`(^|[^\w/.-])(sk-|github_pat_|glpat-|xox[abprs]-|pypi-AgE|wandb_v1_|nvapi-)[\w-]{20}|` +
			`\bberth_\w+_[0-9a-f]{32}|\beyJ[\w-]+\.eyJ|PRIVATE KEY-----|://[\w-]{20,}@|\bBearer \S{8}|` +
			`(?i:(^|[?&; ])(access_token|token|api_?key|password|sig|accountkey)=[^&; ]{8})`)

	alphanumeric = regexp.MustCompile(`[A-Za-z0-9]+`)
	// wordWithNumber matches parts such as "resnet50", "UTF", "TinyLlama", "8B" and "2024".
	wordWithNumber = regexp.MustCompile(`^([a-z]{0,14}|[A-Z]{1,8}|([A-Z][a-z]{2,12}){1,3})([0-9]{1,4}[A-Za-z]?)?$`)
)

// IsCredential reports whether a variable's name or value looks like that of a credential. It's the rule for values
// that a user has typed, and accepts more than IsSecretVariable.
func IsCredential(v process.EnvVar) bool {
	if harmlessValue.MatchString(v.Value) {
		return false
	}
	if IsSecretVariable(v.Name+"="+v.Value) || credentialValue.MatchString(v.Value) {
		return true
	}

	// berth's own variables, such as BERTH_SSH_KEY, hold nothing secret.
	suggestive := suggestiveName.MatchString(v.Name) && !strings.HasPrefix(v.Name, "BERTH_")
	isPath := strings.HasPrefix(v.Value, "/") && isMadeOfWords(v.Value)
	return suggestive && !isPath && isDistinctive(v.Value)
}

// IsSecretVariable reports whether text contains a URL with a password, or is NAME=VALUE with a name that's typical of
// a secret, such as HF_TOKEN, PGPASSWORD or WANDB_API_KEY.
func IsSecretVariable(text string) bool {
	name, _, hasValue := strings.Cut(text, "=")
	if hasValue && secretName.MatchString(name) {
		return true
	}
	return passwordInURL.MatchString(text)
}

// EnvSecrets finds likely credentials in environment variables, and returns them keyed by variable name. People who are
// used to Docker pass credentials with --env and --env-file instead of storing them as secrets. Sealed variables must
// have been opened.
//
// The result is for searching files, so it skips values that are common enough to appear in unrelated ones. That
// includes the ordinary settings in an env file, such as LANG=en_US.UTF-8, although they're marked as secret.
func EnvSecrets(env []process.EnvVar) map[string][]string {
	return distinctiveValues(env, func(v process.EnvVar) bool {
		return IsCredential(v) || (v.Secret && !isMadeOfWords(v.Value))
	})
}

// HiddenValues is like EnvSecrets, but includes ordinary settings that are marked as secret. It's for logs and error
// messages, where hiding too much does little harm.
func HiddenValues(env []process.EnvVar) map[string][]string {
	return distinctiveValues(env, func(v process.EnvVar) bool { return v.Secret || IsCredential(v) })
}

// distinctiveValues returns the values of the matching variables, and the passwords in them, unless they're trivial.
func distinctiveValues(env []process.EnvVar, matches func(process.EnvVar) bool) map[string][]string {
	found := map[string][]string{}
	for _, v := range env {
		if !matches(v) {
			continue
		}

		values := []string{v.Value}
		if match := passwordInURL.FindStringSubmatch(v.Value); match != nil {
			values = append(values, match[1])
		}

		for _, value := range values {
			if isDistinctive(value) && !harmlessValue.MatchString(value) {
				found[v.Name] = append(found[v.Name], value)
			}
		}
	}
	return found
}

func isDistinctive(value string) bool {
	return len(secretscan.Forms(value)) > 0 // Forms returns nothing for trivial values
}

// isMadeOfWords reports whether a value consists of words and short numbers, like a path or the name of a model.
func isMadeOfWords(value string) bool {
	for _, part := range alphanumeric.FindAllString(value, -1) {
		if !wordWithNumber.MatchString(part) {
			return false
		}
	}
	return true
}
