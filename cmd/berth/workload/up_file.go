package workload

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/input"
	"berth/cmd/berth/output"
)

// upFileName is the name of the file that describes the instance of a folder for berth up. The keys of the file are the
// names of flags, and the flags parse the values.
const upFileName = "berth.yaml"

// readUpFile finds berth.yaml, and sets u.folder and u.fromFile.
func (u *upFlags) readUpFile() error {
	text, err := u.readFile()
	if err != nil {
		return err
	}
	settings, err := input.ReadSettings(u.settingsFile, text)
	if err != nil {
		return err
	}
	if u.folder, err = folder.Find(filepath.Dir(u.settingsFile)); err != nil {
		return err
	}
	// The upload and the environment files that berth.yaml names must be inside its own folder.
	u.fromFile.upload.confinedTo, u.fromFile.env.confinedTo = u.folder, u.folder
	flags := upFileSettings(&u.fromFile)
	for _, s := range settings {
		flag := flags.Lookup(s.Name)
		if flag == nil {
			var names []string
			flags.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
			return cli.Usagef("%s: there is no setting %q: it can be %s", s.Place, s.Name, strings.Join(names, ", "))
		}
		if s.Name == "upload" || s.Name == "env-file" || s.Name == "follow-links" {
			s.Values = output.Map(s.Values, func(path string) string { return absolutePath(u.folder.Path, path) })
			if slices.ContainsFunc(s.Values, u.folder.IsOnOtherDrive) {
				return cli.Usagef("%s: %s names another drive or a server: name a path inside of %s", s.Place, s.Name, u.folder.Path)
			}
		}
		if !isList(flag) {
			s.Values = []string{strings.Join(s.Values, ",")} // such as gpu-type: [A100, H100]
		}
		for _, value := range s.Values {
			if err := flag.Value.Set(value); err != nil {
				return cli.Usagef("%s: %s: %v", s.Place, s.Name, err)
			}
		}
	}
	return nil
}

// useFileAsBase makes the settings of the file the base of the request (u.base), which the flags override.
func (u *upFlags) useFileAsBase(a *cli.App) (err error) {
	if err := u.setWantedName(); err != nil {
		return err
	}
	// Drop the file's variables that the command line overrides, so that their values aren't looked up on this machine.
	u.fromFile.variables = withoutNames(u.fromFile.variables, u.variables)
	u.fromFile.env.variables = withoutNames(u.fromFile.env.variables, u.env.variables)
	if err := u.fromFile.complete(a); err != nil {
		return err
	}
	u.base = u.fromFile.request
	u.base.Name = u.name
	if gpus := u.typed.Resources.GPUCount; gpus != nil && *gpus == 0 { // an idle timeout needs GPUs
		u.base.IdleTimeout, u.base.IdleWarn = nil, nil
	}
	if u.upload.dir == "" {
		u.upload.dir, u.upload.confinedTo = u.fromFile.upload.dir, u.folder
	}
	u.upload.followedByFile, err = checkFollowed(u.folder, u.fromFile.upload.followed)
	return err
}

// withoutNames removes variables, NAME=VALUE or NAME, whose names are also in others.
func withoutNames(texts, others []string) []string {
	return slices.DeleteFunc(texts, func(text string) bool {
		return slices.ContainsFunc(others, func(other string) bool { return variableName(other) == variableName(text) })
	})
}

// absolutePath returns the absolute path for a path in berth.yaml in dir.
func absolutePath(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// readFile reads the file that the command line names, or else berth.yaml in the working directory, or else in
// the nearest directory above.
func (u *upFlags) readFile() (text []byte, err error) {
	if u.typedFile != "" {
		u.settingsFile = u.typedFile
		return os.ReadFile(u.settingsFile)
	}
	dir, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	for at := dir; ; at = filepath.Dir(at) {
		u.settingsFile = filepath.Join(at, upFileName)
		if _, err := os.Lstat(u.settingsFile); !errors.Is(err, fs.ErrNotExist) {
			return readFound(u.settingsFile, at != dir)
		}
		if at == filepath.Dir(at) {
			return nil, cli.Usagef("there is no %s in %s or above: a single line is enough, such as image: pytorch/pytorch", upFileName, dir)
		}
	}
}

// readFound reads a berth.yaml that the search has found. isAbove means that the file is in a parent of the working
// directory. There, a file of another user is refused: anybody can create files in a parent such as /tmp.
func readFound(file string, isAbove bool) ([]byte, error) {
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() { // reading a pipe or /dev/zero has no end
		return nil, cli.Usagef("%s isn't a regular file", file)
	}
	if !isAbove {
		return os.ReadFile(file)
	}
	text, err := folder.ReadOwnFile(file)
	if errors.Is(err, folder.ErrOtherOwner) {
		return nil, cli.Usagef("%v, so the settings in %s aren't used. If you trust this user, name the file: -f %s", err, file, cli.LocalQuote(file))
	}
	return text, err
}

// upFileSettings returns the flags whose names are the settings of the file.
func upFileSettings(r *requestFlags) *pflag.FlagSet {
	c := &cobra.Command{}
	r.addFlags(c)
	return c.Flags()
}

func printUpFileSchema(a *cli.App) error {
	properties := map[string]any{}
	upFileSettings(&requestFlags{}).VisitAll(func(f *pflag.Flag) { properties[f.Name] = map[string]string{"description": f.Usage} })
	return a.WriteDocument(map[string]any{
		"$schema": "http://json-schema.org/draft-07/schema#", "title": upFileName, "type": "object",
		"properties": properties, "additionalProperties": false,
	})
}

// variableName returns the name in NAME=VALUE or NAME.
func variableName(text string) string {
	name, _, _ := strings.Cut(text, "=")
	return name
}
