package config

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"berth/internal/message"
)

// DefaultFile is the config file that berthd reads unless --config is given.
const DefaultFile = "/etc/berth/berthd.toml"

// Load builds and validates the configuration from the defaults, the file at path, the environment and the flags. Each
// source overrides the ones before it. A missing file is only an error if required is set. version is berthd's version,
// for error messages. If the file has an unknown key, the result still has the other settings.
func Load(
	version, path string, required bool, lookupEnv func(string) (string, bool), flags map[string]string,
) (Config, error) {
	c := Default()
	var fileErr error
	raw, err := os.ReadFile(path) // #nosec G304 -- the operator names it
	switch {
	case errors.Is(err, os.ErrNotExist) && !required:
		// Keep the defaults.
	case err != nil:
		return c, fmt.Errorf("config: %w", err)
	default:
		fileErr = readTOML(version, path, raw, &c)
	}

	for _, k := range Keys(&c) {
		if v, ok := lookupEnv(k.Env()); ok {
			if err := k.set(v); err != nil {
				return c, fmt.Errorf("config: invalid %s: %w", k.Env(), err)
			}
		}

		if v, ok := flags[k.Flag()]; ok {
			if err := k.set(v); err != nil {
				return c, fmt.Errorf("config: invalid --%s: %w", k.Flag(), err)
			}
		}
	}

	if fileErr != nil {
		return c, fileErr
	}

	err = c.Validate() // also makes the paths in c absolute
	return c, err
}

// removedKeys says what to do about each key that an earlier berthd had.
var removedKeys = map[string]string{
	"ssh_listen":         "Delete ssh_listen: the SSH gateway is gone, and users connect with berth ssh-config",
	"gpu.mig_on_demand":  "Delete mig_on_demand: berth uses the MIG slices that exist, but no longer creates any",
	"history.events_dir": "Delete events_dir: events now go to berthd's log",
}

// readTOML decodes a config file into c. Unknown keys are errors, and are reported with their line numbers.
func readTOML(version, path string, raw []byte, c *Config) error {
	err := toml.NewDecoder(bytes.NewReader(raw)).DisallowUnknownFields().Decode(c)
	if err == nil {
		return nil
	}

	if strict, ok := errors.AsType[*toml.StrictMissingError](err); ok {
		var unknown, advice []string
		for i := range strict.Errors {
			row, _ := strict.Errors[i].Position()
			key := strings.Join(strict.Errors[i].Key(), ".")
			unknown = append(unknown, fmt.Sprintf("%q (line %d)", key, row))
			if removed, ok := removedKeys[key]; ok {
				advice = append(advice, removed)
			}
		}

		advice = append(advice, fmt.Sprintf("To list the keys that version %s supports: berthd config keys", version))
		return message.Errorf("config %s: unknown key %s", path, strings.Join(unknown, ", ")).
			Advise("%s", strings.Join(advice, ". "))
	}

	// go-toml has no separate error for a value of the wrong type, so that case is recognized by its message.
	if decodeErr, ok := errors.AsType[*toml.DecodeError](err); ok {
		row, col := decodeErr.Position()
		key := strings.Join(decodeErr.Key(), ".")
		wrongType := strings.Contains(decodeErr.Error(), "cannot decode")
		wantType := describeType(key)
		if wrongType && wantType != "" {
			return fmt.Errorf("config %s, line %d: %s must be %s", path, row, key, wantType)
		}
		return fmt.Errorf("config %s, line %d, column %d: %w", path, row, col, err)
	}

	return fmt.Errorf("config %s: %w", path, err)
}
