package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/pelletier/go-toml/v2"
	"github.com/spf13/cobra"

	"berth/agent/doctor"
	"berth/daemon/config"
	"berth/internal/durablefile"
	"berth/internal/message"
	"berth/internal/tomledit"
	"berth/internal/webproxy"
)

// configSetCommand returns "berthd config set". The fixes that "berth admin doctor" suggests use it to change
// settings.
func configSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set SETTING VALUE",
		Short: "Change a setting in the config file, unless berthd would reject the result",
		Args:  cobra.ExactArgs(2),
	}
	path := cmd.Flags().String("config", config.DefaultFile, "path to the TOML config file")

	cmd.RunE = func(_ *cobra.Command, args []string) error {
		return editConfig(*path, map[string]any{args[0]: parseSetting(args[0], args[1])})
	}
	return cmd
}

// configCopyProxyCommand returns "berthd config copy-proxy". Unlike "set", it keeps a password off the command line.
func configCopyProxyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "copy-proxy SOURCE",
		Short: `Copy a web proxy to [env] from another program's config file, or from "environment"`,
		Args:  cobra.ExactArgs(1),
	}
	path := cmd.Flags().String("config", config.DefaultFile, "path to the TOML config file")

	cmd.RunE = func(_ *cobra.Command, args []string) error {
		variables, ok := doctor.ThisHost().ReadProxy(args[0])
		if !ok {
			return message.Errorf("no web proxy found in %s", args[0]).
				Advise("Run this as root, and in the same way as the doctor. sudo drops variables unless you pass -E")
		}

		// If the config already lists hosts that bypass the proxy, add to that list instead of replacing it.
		c, err := config.Load(version, *path, false /* required */, os.LookupEnv, nil)
		if err != nil {
			return err
		}
		if own := c.Env[webproxy.NoProxy]; own != "" {
			both := map[string]string{webproxy.NoProxy: own + "," + variables[webproxy.NoProxy]}
			variables[webproxy.NoProxy] = webproxy.FromVariables(both).NoProxy // normalizes the joined list
		}

		settings := map[string]any{}
		for name, value := range variables {
			settings["env."+name] = value
		}
		return editConfig(*path, settings)
	}
	return cmd
}

// parseSetting parses text as a TOML value, such as a number or a list. If it isn't valid TOML, it's taken as a
// string, so that users can leave out the quotes. The variables under [env] are always strings.
func parseSetting(key, text string) any {
	var parsed struct{ Value any }
	if strings.HasPrefix(key, "env.") || toml.Unmarshal([]byte("Value = "+text), &parsed) != nil {
		return text
	}
	return parsed.Value
}

// editConfig changes settings in a config file. It replaces the file only once the new one has passed berthd's checks.
func editConfig(path string, settings map[string]any) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	old, err := os.ReadFile(path) // #nosec G304 -- the operator names it
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	text := string(old)
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if text, err = tomledit.Set(text, key, settings[key]); err != nil {
			return message.Errorf("config %s: %w", path, err).Advise("Edit the file by hand")
		}
	}

	// Try the new text in a draft file, which then replaces the real one.
	draft, err := writeDraft(path, text)
	if err != nil {
		return err
	}
	defer os.Remove(draft) //nolint:errcheck // after the rename, there is nothing to remove

	_, movesData := settings["data_dir"]
	c, err := checkDraft(draft, movesData)
	if err != nil {
		return fmt.Errorf("%s wasn't changed: %w", path, err)
	}

	if err := copyPermissions(path, draft, hasProxyLogin(c)); err != nil {
		return err
	}
	if err := os.Rename(draft, path); err != nil {
		return err
	}
	return durablefile.SyncDir(filepath.Dir(path))
}

// writeDraft writes text to a private file beside path, and returns its name.
func writeDraft(path, text string) (string, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil { // #nosec G301 -- the CLI reads the config too
		return "", err
	}
	draft := path + ".new"
	return draft, durablefile.Write(draft, []byte(text))
}

// checkDraft loads a config file, and returns an error if berthd couldn't start with it. movesData says that data_dir
// is being set, in which case it also checks that berthd would accept the new directory.
func checkDraft(path string, movesData bool) (config.Config, error) {
	c, err := config.Load(version, path, true /* required */, os.LookupEnv, nil)
	if err != nil {
		return c, err
	}
	if err := checkConfigFiles(c); err != nil || !movesData {
		return c, err
	}

	move, err := findMove(c)
	if err != nil || move == nil {
		return c, err
	}
	defer move.Close()
	return c, move.Refusal
}

// hasProxyLogin reports whether the configuration includes a proxy's password.
func hasProxyLogin(c config.Config) bool {
	for name, value := range c.Env {
		if webproxy.IsURLVariable(name) && strings.Contains(value, "@") {
			return true
		}
	}
	return false
}

// copyPermissions gives a draft the owner and mode of the file that it replaces. If private is set, only the owner can
// read it.
func copyPermissions(original, draft string, private bool) error {
	mode := fs.FileMode(0o644)
	if info, err := os.Stat(original); err == nil {
		mode = info.Mode().Perm()
		if stat, ok := info.Sys().(*syscall.Stat_t); ok {
			if err := os.Chown(draft, int(stat.Uid), int(stat.Gid)); err != nil {
				return err
			}
		}
	}

	if private {
		mode &= 0o600
	}
	return os.Chmod(draft, mode)
}
