package model

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"berth/internal/words"
)

// This file, spec_option_overlay.go, spec_option_changes.go and instance_update.go find the options by reflection, so that no list can
// forget a new option.

// Option is a field of a layer, with its tags. A layer is the set of options from one source, such as a template or a
// request; higher layers override lower layers. The comment of the type Options (spec.go) explains the tags.
type Option struct {
	Name  string // in requests, such as idle_timeout_seconds
	Flag  string // on the command line and in berth.yaml, such as idle-timeout
	Unit  string
	Help  string
	Words []string // allowed texts; empty: any
	Zero  string   // the word that stands for an empty text or for 0, such as any
	Value any      // pointer to the field of the layer, such as **int64

	// The tags with these names:
	see, in     string
	change      string
	least, most int64
}

// layerTypes has the fields of each layer type with their tags. A layer type has options, or contains structs with options.
var layerTypes = readTags(Spec{}, RunSpec{}, PolicyRequest{}, Policies{}, RestartRequest{}, RestartPolicy{}, ResourceRequest{}, Resources{},
	CreateInstanceRequest{}, TemplateChoice{}, Probe{})

// readTags returns the options of each type in the order of its fields.
func readTags(layers ...any) map[reflect.Type][]Option {
	all := map[reflect.Type][]Option{}
	for _, layer := range layers {
		t := reflect.TypeOf(layer)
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

			o.least, _ = strconv.ParseInt(tag.Get("least"), 10, 64)
			o.most, _ = strconv.ParseInt(tag.Get("most"), 10, 64)
			all[t] = append(all[t], o)
		}
	}
	return all
}

// OptionsOf returns the options with a flag. layer is a pointer to a layer, such as a *CreateInstanceRequest.
func OptionsOf(layer any) (options []Option) {
	v := reflect.ValueOf(layer).Elem()
	for i, o := range layerTypes[v.Type()] {
		switch {
		case o.Flag != "":
			o.Value = v.Field(i).Addr().Interface()
			options = append(options, o)
		case layerTypes[v.Field(i).Type()] != nil:
			options = append(options, OptionsOf(v.Field(i).Addr().Interface())...)
		}
	}
	return options
}

// ForMembers returns the options that all members of the workspace may read.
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

// TextSize returns the number of bytes of all texts.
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

// checkOptions checks numbers against the tags least and most, and texts against the tag enum. options is a pointer to
// a RunSpec or Policies.
func checkOptions(options any) error { return checkFields(reflect.ValueOf(options).Elem(), "") }

func checkFields(v reflect.Value, prefix string) error {
	for i, o := range layerTypes[v.Type()] {
		switch field, name := v.Field(i), prefix+o.Name; {
		case field.IsZero():
		case layerTypes[field.Type()] != nil:
			if err := checkFields(field, name+"."); err != nil {
				return err
			}
		case o.most != 0 && (field.Int() < o.least || field.Int() > o.most):
			return InvalidField(name, "%s", words.OutOfRange(name, field.Int(), o.least, o.most))
		case o.Words != nil && !slices.Contains(o.Words, field.String()):
			return InvalidField(name, "must be one of %s (got %.40q)", strings.Join(o.Words, ", "), field.String())
		}
	}
	return nil
}

// checkKeys refuses a list in which a key stands twice.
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

// checkLayer refuses options that a layer (template or request) can't have.
func (s *Spec) checkLayer(layer string) error {
	v := reflect.ValueOf(s).Elem()
	for i, o := range layerTypes[v.Type()] {
		if o.in != "" && o.in != layer && !v.Field(i).IsZero() {
			return InvalidField(o.Name, "can't be set in a %s", layer)
		}
	}
	return nil
}
