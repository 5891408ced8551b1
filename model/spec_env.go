package model

import (
	"regexp"
	"slices"
	"strings"

	"berth/gpu"
	"berth/internal/cudaversion"
	"berth/model/process"
)

// envName matches valid environment variable names. Shells can't set a variable with a dot in its name, but some
// programs read such variables, for example discovery.type.
var envName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*$`)

// ValidateEnvName checks that name is a valid environment variable name and that users are allowed to set it. Errors
// are reported against field.
func ValidateEnvName(field, name string) error {
	if strings.HasPrefix(name, "BERTH_") {
		return InvalidField(field, "can't set %.40s: the BERTH_ prefix is reserved", name)
	}
	return validateEnvName(field, name)
}

// validateEnvName is like ValidateEnvName but allows the BERTH_ prefix, because built-in templates use such variables
// to configure berth-helper, berth's own program inside the container.
func validateEnvName(field, name string) error {
	switch {
	case len(name) > MaxName:
		return InvalidField(field, "name is too long (%d bytes, max %d)", len(name), MaxName)
	case !envName.MatchString(name):
		return InvalidField(field, "invalid environment variable name %q", name).
			Advise("Use letters, digits, '_', '.' and '-', starting with a letter or '_'")
	case strings.HasPrefix(name, "NVIDIA_REQUIRE_"):
		return InvalidField(field, "can't set %s: only an image can set it", name).
			Advise("To ignore the image's value, set %s=1", cudaversion.DisableVariable)
	case gpu.IsRuntimeVariable(name) && name != cudaversion.DisableVariable:
		return InvalidField(field, "can't set %s: berth manages the container's GPUs and driver", name).
			Advise("Use --gpus to request GPUs")
	}
	return nil
}

// maxSealedVariable is the length of the longest value once it's encrypted and in base64.
const maxSealedVariable = (MaxArgumentSize + sealedSecretExcess) * 4 / 3

// validateEnvTexts checks the length and characters of each variable's name and value.
func validateEnvTexts(env []process.EnvVar) error {
	for _, v := range env {
		if err := validateName("env", v.Name, MaxName); err != nil {
			return err
		}
		if err := validateText("env."+v.Name, v.Value, MaxArgumentSize); err != nil {
			return err
		}
		if err := validateText("env."+v.Name, v.Sealed, maxSealedVariable); err != nil {
			return err
		}
	}
	return nil
}

// ChecksImageRequirement reports whether a run may only get GPUs that meet its image's requirement.
func (s *RunSpec) ChecksImageRequirement() bool {
	return !slices.ContainsFunc(s.Env, func(v process.EnvVar) bool {
		return v.Name == cudaversion.DisableVariable && cudaversion.IsDisabled(v.Value)
	})
}
