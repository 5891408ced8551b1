package workload

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/model"
)

// addOptionFlags adds a flag for each option in layer, other than the flags named in except. layer points to a struct
// of optional settings, such as model.CreateInstanceRequest, and an option is one of its fields. An option stays unset
// unless its flag is given, so that berth.yaml or the template can set it.
func addOptionFlags(c *cobra.Command, layer any, except ...string) {
	for _, o := range model.OptionsOf(layer) {
		value := optionFlag(o)
		if value == nil || slices.Contains(except, o.Flag) {
			continue
		}

		f := c.Flags().VarPF(value, o.Flag, shorthands[o.Flag], o.Help)
		if f.Value.Type() == "bool" {
			f.NoOptDefVal = "true" // --flag means --flag=true
		}
		if o.Flag == "entrypoint" {
			cli.AllowEmpty(c.Flags(), o.Flag)
		}
	}
}

// shorthands maps flag names to their one-letter forms.
var shorthands = map[string]string{"ports": "p"}

// optionFlag returns a flag value that writes to an option's field. It returns nil for an option whose flag is defined
// by hand elsewhere, such as --env. Fields that can be unset are pointers, which is why some cases have two stars.
func optionFlag(o model.Option) pflag.Value {
	switch field := o.Value.(type) {
	case *string:
		return quantity.WordFlag(field, o.Words...)
	case **string:
		if o.Flag == "on" { // --on takes a node selector
			return quantity.SelectorFlag(field)
		}
		return quantity.TextFlag(field)
	case **bool:
		return quantity.BoolFlag(field)
	case **int:
		return quantity.NumberFlag(field, o.Unit, o.Zero)
	case **int64:
		return quantity.NumberFlag(field, o.Unit, o.Zero)
	case *[]string:
		if o.Flag == "models" {
			return quantity.ListFlag(field, func(text string) ([]string, error) {
				return strings.Split(text, ","), nil
			})
		}
		return quantity.ListFlag(field, func(text string) ([]string, error) { return []string{text}, nil })
	case *[]model.SecretRef:
		return quantity.ListFlag(field, parseSecret)
	case *[]model.ShareMount:
		return quantity.ListFlag(field, parseShare)
	case *[]model.Port:
		return quantity.ListFlag(field, parsePortList)
	}
	return nil
}

// isList reports whether a flag is repeatable, in which case berth.yaml can give it a list of values.
func isList(f *pflag.Flag) bool {
	_, isStandard := f.Value.(pflag.SliceValue)
	return isStandard || f.Value.Type() == "strings"
}

// parseSecret parses NAME or NAME=VARIABLE.
func parseSecret(text string) ([]model.SecretRef, error) {
	name, variable, _ := strings.Cut(text, "=")
	return []model.SecretRef{{Name: name, Env: variable}}, nil
}

// parseShare parses NAME or NAME:/TARGET, where NAME is a shared directory on the node.
func parseShare(text string) ([]model.ShareMount, error) {
	var m model.ShareMount
	if m.UnmarshalText([]byte(text)) != nil || m.Validate() != nil {
		return nil, fmt.Errorf("expected NAME or NAME:/TARGET, e.g. imagenet:/data (got %q)", text)
	}
	return []model.ShareMount{m}, nil
}
