package model

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"berth/internal/words"
)

// An instance's options are struct fields, and their struct tags say how each one is named, validated and shown. This
// file reads those tags. All code that handles options finds them by reflection, so there's no separate list that a
// new option could be left out of.

// Option describes one field of a layer, based on its struct tags. A layer is the set of options from one source, such
// as a template or a request, and higher layers override lower ones. The Options type documents the tags.
type Option struct {
	Name  string   // the name in requests, such as idle_timeout_seconds
	Flag  string   // the name on the command line and in berth.yaml, such as idle-timeout
	Unit  string   // the unit of a number, such as seconds or MiB
	Help  string   // the description shown to users
	Words []string // the allowed strings, or nil if any string is allowed
	Zero  string   // the word that stands for "" or 0, such as "any"
	Value any      // a pointer to the layer's field, such as a **int64

	// These hold the tags of the same names.
	see         string // who can read the option: "members" of the workspace, or only the "owner"
	in          string // the only layer that can set the option, or empty if any layer can
	change      string // when an update takes effect, "always" or at the next "start"; empty if updates aren't allowed
	least, most int64  // the allowed range of a nonzero number; most is 0 if there is no range
}

// layerTypes maps each layer type to its fields. A layer type is a struct that holds options, either directly or in
// nested structs.
var layerTypes = readTags(
	Spec{}, RunSpec{},
	PolicyRequest{}, Policies{},
	RestartRequest{}, RestartPolicy{},
	ResourceRequest{}, Resources{},
	CreateInstanceRequest{}, TemplateChoice{}, Probe{},
)

// readTags returns the options of each type in the order of its fields.
func readTags(layers ...any) map[reflect.Type][]Option {
	byType := map[reflect.Type][]Option{}
	for _, layer := range layers {
		t := reflect.TypeOf(layer)
		byType[t] = optionsOfType(t)
	}
	return byType
}

// optionsOfType returns an Option for each field of a struct type, in order.
func optionsOfType(t reflect.Type) (options []Option) {
	for i := range t.NumField() {
		tag := t.Field(i).Tag
		name, _, _ := strings.Cut(tag.Get("json"), ",")
		o := Option{
			Name:   name,
			Flag:   tag.Get("flag"),
			Unit:   tag.Get("unit"),
			Help:   tag.Get("doc"),
			Zero:   tag.Get("zero"),
			see:    tag.Get("see"),
			in:     tag.Get("in"),
			change: tag.Get("change"),
		}

		if words := tag.Get("enum"); words != "" {
			o.Words = strings.Split(words, ",")
		}

		// A missing tag fails to parse, which leaves the bound at 0.
		o.least, _ = strconv.ParseInt(tag.Get("least"), 10, 64)
		o.most, _ = strconv.ParseInt(tag.Get("most"), 10, 64)
		options = append(options, o)
	}
	return options
}

// OptionsOf returns the options that have a flag, including those in nested structs. layer must point to one of the
// layerTypes, such as a CreateInstanceRequest. Each option's Value points into layer.
func OptionsOf(layer any) (options []Option) {
	v := reflect.ValueOf(layer).Elem()
	for i, o := range layerTypes[v.Type()] {
		field := v.Field(i)
		switch {
		case o.Flag != "":
			o.Value = field.Addr().Interface()
			options = append(options, o)
		case layerTypes[field.Type()] != nil:
			nested := OptionsOf(field.Addr().Interface())
			options = append(options, nested...)
		}
	}
	return options
}

// ForMembers returns a copy of the spec with only the options that every member of the workspace can read.
func (s *RunSpec) ForMembers() (shown RunSpec) {
	from := reflect.ValueOf(s).Elem()
	to := reflect.ValueOf(&shown).Elem()
	for i, o := range layerTypes[from.Type()] {
		if o.see == "members" {
			to.Field(i).Set(from.Field(i))
		}
	}
	return shown
}

// TextSize returns the total length in bytes of all the strings in the spec.
func (s *RunSpec) TextSize() int { return textSize(reflect.ValueOf(s).Elem()) }

func textSize(v reflect.Value) (n int) {
	switch v.Kind() {
	case reflect.String:
		return v.Len()
	case reflect.Pointer:
		return textSize(v.Elem()) // 0 for nil
	case reflect.Slice:
		for i := range v.Len() {
			n += textSize(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			n += textSize(v.Field(i))
		}
	}
	return n
}

// checkOptions checks numbers against their "least" and "most" tags, and strings against their "enum" tag. options
// must point to a RunSpec or Policies.
func checkOptions(options any) error { return checkFields(reflect.ValueOf(options).Elem(), "") }

// checkFields implements checkOptions for the struct v. prefix is prepended to field names in errors.
func checkFields(v reflect.Value, prefix string) error {
	for i, o := range layerTypes[v.Type()] {
		field := v.Field(i)
		if field.IsZero() {
			continue
		}

		name := prefix + o.Name
		hasRange := o.most != 0
		switch {
		case layerTypes[field.Type()] != nil:
			if err := checkFields(field, name+"."); err != nil {
				return err
			}
		case hasRange && (field.Int() < o.least || field.Int() > o.most):
			return InvalidField(name, "%s", words.OutOfRange(name, field.Int(), o.least, o.most))
		case o.Words != nil && !slices.Contains(o.Words, field.String()):
			return InvalidField(name, "must be one of %s (got %.40q)", strings.Join(o.Words, ", "), field.String())
		}
	}
	return nil
}

// checkKeys returns an error if two items have the same key.
func checkKeys[T keyed](field string, items []T) error {
	seen := map[string]bool{}
	for _, item := range items {
		key, _ := keyOf(item)
		if seen[key] {
			return InvalidField(field, "duplicate entry %.80q", key)
		}
		seen[key] = true
	}
	return nil
}

// checkLayer returns an error if s sets an option that isn't allowed in the given layer, "template" or "request".
func (s *Spec) checkLayer(layer string) error {
	v := reflect.ValueOf(s).Elem()
	for i, o := range layerTypes[v.Type()] {
		allowed := o.in == "" || o.in == layer
		if !allowed && !v.Field(i).IsZero() {
			return InvalidField(o.Name, "can't be set in a %s", layer)
		}
	}
	return nil
}
