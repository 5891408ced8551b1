package workload

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
	"berth/runtime/process"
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
	case *model.RestartMode:
		return quantity.WordFlag(field, o.Words...)
	case **string:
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

// changeText describes a change, such as "idle-timeout 1h0m0s → 2h0m0s" or "env LR".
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
		if n, isNumber := value.(float64); isNumber { // encoding/json decodes numbers as float64
			return quantity.FormatNumber(int64(n), unit)
		}
		return cmp.Or(fmt.Sprint(value), "none")
	}
	return fmt.Sprintf("%s %s → %s", c.Flag, text(c.Has), text(c.Wants))
}

// envFlags are the flags for environment variables. They work like the flags of docker run.
type envFlags struct {
	variables []string
	files     []string
	project   *folder.Folder // directory of berth.yaml, which must contain the files; nil: typed flags, any path

	// Names of variables, set by read:
	ofFiles       []string // all variables of the files
	ofHostInFiles []string // variables of the files that take their value from this machine
	ofHost        []string // variables of --env that take their value from this machine
}

func (e *envFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVarP(&e.variables, "env", "e", nil, "environment variable as NAME=VALUE, or NAME for its value on this host; can be repeated")
	f.StringArrayVar(&e.files, "env-file", nil, "file with environment variables, one NAME=VALUE a line; can be repeated")
}

// read returns the variables of all flags. Later flags override earlier flags, and --env overrides
// --env-file.
func (e *envFlags) read(notes io.Writer) ([]process.EnvVar, error) {
	reader := &envReader{notes: notes}
	open := os.Open
	if e.project != nil {
		open = e.project.OpenFile
	}
	for _, name := range e.files {
		file, err := open(name)
		if err != nil {
			return nil, fmt.Errorf("read --env-file: %w", err)
		}
		err = reader.readFile(name, file)
		file.Close()
		if err != nil {
			return nil, err
		}
	}
	e.ofFiles = output.Map(reader.env, func(v process.EnvVar) string { return v.Name })
	e.ofHostInFiles, reader.ofHost = reader.ofHost, nil
	for _, text := range e.variables {
		if err := reader.add(envFlag, text); err != nil {
			return nil, err
		}
	}
	e.ofHost = reader.ofHost
	return reader.env, nil
}

const envFlag = "--env"

// secretName matches the usual names of variables with secrets, such as HF_TOKEN, PGPASSWORD or WANDB_API_KEY.
var secretName = regexp.MustCompile(`(?i)(token|secret|password|passwd|credentials?|(api|access|private|secret)_?key)$`)

// envReader collects environment variables.
type envReader struct {
	notes  io.Writer // gets a line about each variable without a value
	env    []process.EnvVar
	ofHost []string // names of the variables with the value of this machine
}

// maxEnvLine is the longest line of a file in bytes. The limit is far above the size of a valid variable, so that the
// user normally gets the clearer error about a variable that is too long, not the scanner's error.
const maxEnvLine = 1 << 20

// readFile reads a file in the format of docker run --env-file: empty lines and lines that begin
// with # are ignored, and quotes are part of the value.
func (e *envReader) readFile(path string, file io.Reader) error {
	lines := bufio.NewScanner(file) // removes CR LF as well as LF
	lines.Buffer(nil, maxEnvLine)
	number := 0
	for lines.Scan() {
		number++
		source := fmt.Sprintf("%s:%d", path, number)
		text := lines.Text()
		if number == 1 {
			text = strings.TrimPrefix(text, "\uFEFF")
		}
		if !utf8.ValidString(text) {
			return cli.Usagef("%s: the line isn't in UTF-8: save the file in this encoding", source)
		}
		text = strings.TrimLeftFunc(text, unicode.IsSpace)
		if text == "" || strings.HasPrefix(text, "#") {
			continue
		}
		if err := e.add(source, text); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("%s:%d: %w", path, number+1, err)
	}
	return nil
}

// add adds NAME=VALUE, or NAME with the value of this host. source names the flag or the line, for errors.
func (e *envReader) add(source, text string) error {
	name, value, hasValue := strings.Cut(text, "=")
	if plain, ok := strings.CutPrefix(name, "export "); ok {
		return cli.Usagef("%s: remove the word export before %s: no shell reads the line", source, plain)
	}
	if err := model.ValidateEnvName(source, name); err != nil {
		return err
	}
	if hasValue && source == envFlag && secretName.MatchString(name) {
		fmt.Fprintf(e.notes, "all users of this host can read %s on the command line: use -e %s, which takes the value from your environment, or a secret (berth secret set %s)\n", name, name, name)
	}
	if !hasValue {
		if value, hasValue = os.LookupEnv(name); !hasValue {
			fmt.Fprintf(e.notes, "%s: %s has no value on this host, so the container doesn't get it\n", source, name)
			return nil
		}
		e.ofHost = append(e.ofHost, name)
	}
	e.env = append(e.env, process.EnvVar{Name: name, Value: value})
	return nil
}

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
