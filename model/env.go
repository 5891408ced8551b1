package model

import (
	"cmp"
	"regexp"
	"strings"

	"berth/gpu"
	"berth/model/process"
)

// envName matches the names that containers accept. Shells can't set variables with dots in their names,
// but some programs read such variables, for example discovery.type.
var envName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*$`)

// ValidateEnvName refuses names that can't be an environment variable, and names that users can't
// set. field is the field for the error.
func ValidateEnvName(field, name string) error {
	if strings.HasPrefix(name, "BERTH_") {
		return InvalidField(field, "%.40s is reserved: berth sets all variables that begin with BERTH_", name)
	}
	return validateEnvName(field, name)
}

// validateEnvName is ValidateEnvName for templates: names that begin with BERTH_ are valid, because
// built-in templates set such variables for berth-helper.
func validateEnvName(field, name string) error {
	switch {
	case len(name) > MaxName:
		return InvalidField(field, "a name of %d bytes; at most %d", len(name), MaxName)
	case !envName.MatchString(name):
		return InvalidField(field, "%q can't be the name of an environment variable: use letters, digits and _ . -, beginning with a letter or _", name)
	case gpu.IsRuntimeVariable(name):
		return InvalidField(field, "%s is reserved: berth itself gives a container its GPUs and their driver; choose their number with --gpus", name)
	}
	return nil
}

func validateEnvTexts(env []process.EnvVar) error {
	for _, v := range env {
		if err := cmp.Or(validateName("env", v.Name, MaxName), validateText("env."+v.Name, v.Value, MaxArgumentSize)); err != nil {
			return err
		}
	}
	return nil
}
