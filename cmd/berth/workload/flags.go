package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/input"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
	"berth/model/process"
)

// addOptionFlags adds a flag for each option of a layer. A layer is a struct with optional settings, such as a
// *model.CreateInstanceRequest. Without its flag, an option stays unset, so that a file or the template can set it.
func addOptionFlags(c *cobra.Command, layer any, except ...string) {
	for _, o := range model.OptionsOf(layer) {
		value := optionFlag(o)
		if value == nil || slices.Contains(except, o.Flag) {
			continue
		}
		f := c.Flags().VarPF(value, o.Flag, shorthands[o.Flag], o.Help)
		if f.Value.Type() == "bool" {
			f.NoOptDefVal = "true"
		}
	}
}

var shorthands = map[string]string{"ports": "p"}

// optionFlag returns the flag value for an option, or nil for an option with special flags, such as --env.
func optionFlag(o model.Option) pflag.Value {
	switch field := o.Value.(type) {
	case *string:
		return quantity.WordFlag(field, o.Words...)
	case *model.PageAccess:
		return quantity.WordFlag(field, o.Words...)
	case *model.FaultPolicy:
		return quantity.WordFlag(field, o.Words...)
	case *model.WaitPolicy:
		return quantity.WordFlag(field, o.Words...)
	case *model.RestartMode:
		return quantity.WordFlag(field, o.Words...)
	case **string:
		if o.Flag == "on" {
			return quantity.SelectorFlag(field)
		}
		return quantity.TextFlag(field)
	case **bool:
		return quantity.BoolFlag(field)
	case **int:
		return quantity.NumberFlag(field, o.Unit)
	case **int64:
		return quantity.NumberFlag(field, o.Unit)
	case *[]string:
		return quantity.ListFlag(field, func(text string) ([]string, error) { return []string{text}, nil })
	case *[]model.SecretRef:
		return quantity.ListFlag(field, parseSecret)
	case *[]model.ShareMount:
		return quantity.ListFlag(field, parseShare)
	case *[]model.Port:
		return quantity.ListFlag(field, parseOwnPorts)
	}
	return nil
}

// isList reports whether a flag can be used several times, so that a file can have a list of values.
func isList(f *pflag.Flag) bool {
	_, isStandard := f.Value.(pflag.SliceValue)
	return isStandard || f.Value.Type() == "strings"
}

// parseSecret reads NAME or NAME=VARIABLE.
func parseSecret(text string) ([]model.SecretRef, error) {
	name, variable, _ := strings.Cut(text, "=")
	return []model.SecretRef{{Name: name, Env: variable}}, nil
}

// parseShare reads a shared directory of a node as NAME or NAME:/TARGET.
func parseShare(text string) ([]model.ShareMount, error) {
	var m model.ShareMount
	if errors.Join(m.UnmarshalText([]byte(text)), m.Validate()) != nil {
		return nil, fmt.Errorf("%q must be NAME or NAME:/TARGET, as in imagenet:/data: see berth share ls", text)
	}
	return []model.ShareMount{m}, nil
}

// changeText describes a change, such as "idle-timeout 1h → 2h" or "env LR".
func changeText(c model.Change) string {
	if c.Item != "" {
		return c.Flag + " " + c.Item
	}
	unit := ""
	for _, o := range model.OptionsOf(&model.CreateInstanceRequest{}) {
		if o.Flag == c.Flag {
			unit = o.Unit
		}
	}
	text := func(value any) string {
		switch n, isNumber := value.(float64); { // encoding/json decodes numbers as float64
		case isNumber && n == 0 && unit == "seconds":
			return "none"
		case isNumber:
			return quantity.FormatNumber(int64(n), unit)
		}
		if span, err := time.ParseDuration(fmt.Sprint(value)); err == nil && c.Flag == "lifetime" {
			return quantity.FormatExactDuration(span)
		}
		return cmp.Or(fmt.Sprint(value), "none")
	}
	return fmt.Sprintf("%s %s → %s", c.Flag, text(c.Has), text(c.Wants))
}

// envFlags are the flags for environment variables. --env works as with docker run, and the files are read as
// Docker Compose reads .env.
type envFlags struct {
	variables []string
	files     []string
	project   *folder.Folder // directory of berth.yaml, which must contain the files; nil: typed flags, any path

	// Names of variables, set by read:
	ofFiles []string // all variables of the files
	ofHost  []string // variables of this machine whose values the flags or the files use
}

func (e *envFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVarP(&e.variables, "env", "e", nil, "environment variable as NAME=VALUE, or NAME for its value on this host; can be repeated")
	f.StringArrayVar(&e.files, "env-file", nil, "file with environment variables, such as .env, in the format of Docker Compose; can be repeated")
}

// read returns the variables of all flags. Later flags override earlier flags, and --env overrides
// --env-file.
func (e *envFlags) read(a *cli.App) (env []process.EnvVar, err error) {
	for _, name := range e.files {
		file, err := e.readFile(a, name)
		if err != nil {
			return nil, err
		}
		for _, v := range file.Variables {
			if err := model.ValidateEnvName(v.Place, v.Name); err != nil {
				return nil, err
			}
			env, e.ofFiles = append(env, v.EnvVar), append(e.ofFiles, v.Name)
		}
		e.ofHost = append(e.ofHost, file.OfHost...)
	}
	for _, text := range e.variables {
		name, value, hasValue := strings.Cut(text, "=")
		if err := model.ValidateEnvName("--env", name); err != nil {
			return nil, err
		}
		if hasValue && secretVariable.MatchString(text) {
			a.PrintNote("all users of this host can read %s on the command line: use -e %s, which takes the value from your environment, or a secret (berth secret set %s)", name, name, name)
		}
		if !hasValue {
			if value, hasValue = os.LookupEnv(name); !hasValue {
				a.PrintNote("--env: %s has no value on this host, so the container doesn't get it", name)
				continue
			}
			e.ofHost = append(e.ofHost, name)
		}
		env = append(env, process.EnvVar{Name: name, Value: value})
	}
	return env, nil
}

// readFile reads a file of --env-file, and says which variables of this machine the file uses or misses.
func (e *envFlags) readFile(a *cli.App, name string) (*input.EnvFile, error) {
	open := os.Open
	if e.project != nil {
		open = e.project.OpenFile
	}
	opened, err := open(name)
	if err != nil {
		return nil, fmt.Errorf("read --env-file: %w", err)
	}
	defer opened.Close()
	file, err := input.ReadEnvFile(name, opened)
	if err != nil {
		return nil, cli.Usagef("%v", err)
	}
	for _, warning := range file.Warnings {
		a.PrintNote("%s", warning)
	}
	if len(file.OfHost) > 0 && e.project == nil { // for berth.yaml, the question of berth up has the names
		a.PrintNote("%s uses variables of this machine: %s", name, strings.Join(file.OfHost, ", "))
	}
	return file, nil
}

// secretVariable matches NAME=VALUE if the name is usual for a secret, such as HF_TOKEN, PGPASSWORD or WANDB_API_KEY, or
// if the value is a URL with a password.
var secretVariable = regexp.MustCompile(`(?i)^[^=]*(token|secret|password|passwd|credentials?|(api|access|private|secret)_?key)=|://[^/@:]*:[^/@]+@`)

func envRows(env []process.EnvVar) [][]string {
	return output.Map(env, func(v process.EnvVar) []string { return []string{v.Name, v.Value} })
}

// specEnvRows returns the environment of a run. Nobody can read the values of secrets.
func specEnvRows(s *model.RunSpec) [][]string {
	return append(envRows(s.Env), output.Map(s.Secrets, func(r model.SecretRef) []string { return []string{r.EnvName(), "secret " + r.Name} })...)
}

// variableFlags are the values of --var.
type variableFlags []string

func (v *variableFlags) addFlags(c *cobra.Command) {
	c.Flags().StringArrayVar((*[]string)(v), "var", nil,
		"variable of the template as name=value, or name for the value of the environment variable or of the terminal, as secrets need it; can be repeated")
}

// mergeInto adds the variables to a request. The value of a variable without = comes from the environment, or else
// from the terminal.
func (v *variableFlags) mergeInto(a *cli.App, r *model.CreateInstanceRequest) (err error) {
	for _, text := range *v {
		name, value, hasValue := strings.Cut(text, "=")
		if name == "" {
			return cli.Usagef("--var %q must be name=value, or name", text)
		}
		if !hasValue {
			value, hasValue = os.LookupEnv(name)
		}
		if !hasValue && !a.IsInteractive() {
			return cli.Usagef("--var %s has no value: use %s=VALUE, or for a secret the environment variable %s", name, name, name)
		}
		if !hasValue {
			if value, err = a.ReadSecret("Value of "+name+": ", ""); err != nil {
				return err
			}
		}
		setVariable(r, name, value)
	}
	return nil
}

func setVariable(r *model.CreateInstanceRequest, name, value string) {
	if r.Template.Variables == nil {
		r.Template.Variables = map[string]string{}
	}
	r.Template.Variables[name] = value
}

// refuseSecrets returns an error if a flag has the value of a secret variable, because all users of the host can read
// command lines.
func (v *variableFlags) refuseSecrets(ctx context.Context, cl *client.Client, template string) error {
	if !slices.ContainsFunc(*v, func(text string) bool { return strings.Contains(text, "=") }) {
		return nil
	}
	t, err := cl.Templates.Get(ctx, template)
	if err != nil {
		return err
	}
	for _, text := range *v {
		name, _, hasValue := strings.Cut(text, "=")
		isSecret := func(variable model.Variable) bool { return variable.Name == name && variable.Type == model.VarSecret }
		if hasValue && slices.ContainsFunc(t.Variables, isSecret) {
			return cli.Usagef("all users of this host can read the secret %s on the command line: use --var %s, which takes the value from the environment variable %s or asks for it, and replace this value if it was real", name, name, name)
		}
	}
	return nil
}

// parseOwnPorts reads the value of --ports, such as 8080,db:5432/tcp.
func parseOwnPorts(text string) (ports []model.Port, err error) {
	for text := range strings.SplitSeq(text, ",") {
		port, err := parsePort(text)
		if err != nil {
			return nil, err
		}
		ports = append(ports, port)
	}
	return ports, nil
}

// parsePublished reads the ports that anybody can reach without a login at berth. A name without a number refers to a
// port that is defined elsewhere, such as in the template.
func parsePublished(text string) (ports []model.Port, err error) {
	for text := range strings.SplitSeq(text, ",") {
		port := model.Port{Name: text}
		if strings.ContainsAny(text, ":/") || isPortNumber(text) {
			if port, err = parsePort(text); err != nil {
				return nil, err
			}
		}
		port.Publish = true
		ports = append(ports, port)
	}
	return ports, nil
}

// parsePort reads [NAME:]NUMBER[/PROTOCOL]. A port without a name has its number as name.
func parsePort(text string) (model.Port, error) {
	address, protocol, _ := strings.Cut(text, "/")
	name, number, hasName := strings.Cut(address, ":")
	if !hasName {
		number = name
	}
	port := model.Port{Name: name, Number: number, Protocol: strings.ToUpper(cmp.Or(protocol, "http"))}
	switch {
	case hasName && isPortNumber(name):
		return port, fmt.Errorf("%s: berth chooses the port of the host, so only the port of the container is needed: --ports %s. berth port-forward INSTANCE %s:%s gives it a port on your host", text, number, name, number)
	case !isPortNumber(number) || name == "":
		return port, fmt.Errorf("%q must be NUMBER or NAME:NUMBER, as in 8080, web:8080 or db:5432/tcp", text)
	}
	return port, nil
}

func isPortNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// FlagCompletions returns the completion of flags by their names.
func FlagCompletions(a *cli.App) map[string]cobra.CompletionFunc {
	nodes := a.Complete(cli.NodeNames)
	return map[string]cobra.CompletionFunc{
		"template": a.Complete(templateNames), "share": a.Complete(shareNames), "volume": a.Complete(detachedVolumes), "project": a.Complete(cli.ProjectTitles),
		"var": completeVariables(a), "secret": a.Complete(cli.SecretNames), "env": cobra.NoFileCompletions,
		"instance": a.Complete(cli.InstanceNames), "run": a.Complete(runIDs), "node": nodes, "nodes": nodes, "without": nodes,
	}
}

// completeVariables offers the variables of the template that the command line names, or else of the
// template for jobs.
func completeVariables(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, start string) ([]cobra.Completion, cobra.ShellCompDirective) {
		template := cmp.Or(c.Flag("template").Value.String(), defaultJobTemplate)
		names, directive := a.Complete(func(ctx context.Context, cl *client.Client) ([]string, error) {
			t, err := cl.Templates.Get(ctx, template)
			if err != nil {
				return nil, err
			}
			return output.Map(t.Variables, func(v model.Variable) string { return v.Name + "=" }), nil
		})(c, nil, start)
		return names, directive | cobra.ShellCompDirectiveNoSpace
	}
}

// completeCopyPath offers the instances and the files of the working directory, because a shell that gets
// names from a program doesn't add files. For a word with a slash or a colon, the shell completes files.
func completeCopyPath(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, start string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if strings.ContainsAny(start, "/:") {
			return nil, cobra.ShellCompDirectiveDefault
		}
		names, _ := a.Complete(cli.InstanceNames)(c, nil, start)
		found := output.Map(names, func(n string) string { return n + ":/" })
		files, _ := filepath.Glob("*") // the pattern is valid
		files = slices.DeleteFunc(files, func(file string) bool { return !model.IsPlain(file) })
		return append(found, files...), cobra.ShellCompDirectiveNoSpace
	}
}
