package model

import (
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"
)

// This file uses reflection to find the settings that differ between two versions of an instance. A "layer" is a
// struct whose fields are options, such as ResourceRequest. Its struct tags, which are parsed into layerTypes, give
// each option's command-line flag.

// Change is a difference in one option between an existing instance and a request.
type Change struct {
	Flag  string `json:"flag" doc:"command-line flag name, e.g. idle-timeout"`
	Item  string `json:"item,omitempty" doc:"item that differs, e.g. an environment variable name; omitted for single-value options"`
	Has   any    `json:"has,omitempty"`
	Wants any    `json:"wants,omitempty"`
}

// ChangesTo returns the options that differ between have and want, which must point to values of the same type. Options
// without a flag are ignored. layer points to the struct that carries the tags for those fields, such as a
// ResourceRequest when comparing Resources.
func ChangesTo(have, want, layer any) []Change {
	return changes(reflect.ValueOf(have).Elem(), reflect.ValueOf(want).Elem(), reflect.TypeOf(layer).Elem())
}

func changes(have, want reflect.Value, layer reflect.Type) (all []Change) {
	for i, o := range layerTypes[layer] {
		a := have.Field(i)
		b := want.Field(i)
		switch {
		case layerTypes[a.Type()] != nil:
			all = append(all, changes(a, b, layer.Field(i).Type)...)
		case o.Flag == "" || isUnset(a) && isUnset(b) || reflect.DeepEqual(a.Interface(), b.Interface()):
		case a.Kind() == reflect.Slice:
			for _, key := range changedKeys(a, b) {
				all = append(all, Change{Flag: o.Flag, Item: key})
			}
		default:
			all = append(all, Change{Flag: o.Flag, Has: o.show(a), Wants: o.show(b)})
		}
	}
	return all
}

// ChangesTo returns the settings that differ between the instance and next, its proposed replacement.
func (i *Instance) ChangesTo(next *Instance) []Change {
	all := []Change{{Flag: "template", Has: i.Template.Name, Wants: next.Template.Name}}
	if i.Template.Name == next.Template.Name {
		for _, name := range slices.Sorted(maps.Keys(next.Template.Variables)) {
			// A change of the image is reported as such, also if the image of the template is a variable.
			if value := next.Template.Variables[name]; value != i.Template.Variables[name] && value != next.Spec.Image {
				all = append(all, Change{Flag: "var", Item: name, Has: i.Template.Variables[name], Wants: value})
			}
		}
	}

	// Normalize the GPU fractions, because both 0 and 1000 mean a whole GPU.
	have := i.Resources
	want := next.Resources
	have.GPUFraction, want.GPUFraction = have.MilliPerGPU(), want.MilliPerGPU() // both 0 and 1000 mean a whole GPU
	all = slices.Concat(all, ChangesTo(&have, &want, &ResourceRequest{}),
		ChangesTo(&i.Spec, &next.Spec, &i.Spec), ChangesTo(&i.Policies, &next.Policies, &i.Policies), []Change{
			{Flag: "restart", Has: i.DescribeRestart(), Wants: next.DescribeRestart()},
			{Flag: "upload", Has: path.Base(i.Spec.WorkDir), Wants: path.Base(next.Spec.WorkDir)},
			{Flag: "lifetime", Has: i.lifetime(), Wants: next.lifetime()},
			{Flag: "access web users", Has: strings.Join(i.WebUsers, ","), Wants: strings.Join(next.WebUsers, ",")},
			{Flag: "project", Has: i.Project, Wants: next.Project},
			{Flag: "description", Has: i.Description, Wants: next.Description},
		})
	return slices.DeleteFunc(all, func(c Change) bool { return c.Has == c.Wants && c.Item == "" })
}

// lifetime formats the time from the instance's creation to its scheduled deletion, rounded to the minute. It returns
// "" if no deletion is scheduled.
func (i *Instance) lifetime() string {
	if i.ToBeDeletedAt.IsZero() {
		return ""
	}
	return i.ToBeDeletedAt.Sub(i.CreatedAt).Round(time.Minute).String()
}

// show returns the option's value for display. A zero value is shown as the word in the "zero" tag, such as "any".
func (o *Option) show(v reflect.Value) any {
	if v.IsZero() && o.Zero != "" {
		return o.Zero
	}
	return v.Interface()
}

// changedKeys returns the keys of the items that appear in only one of the two slices. An item that has no key is used
// as its own key.
func changedKeys(a, b reflect.Value) (keys []string) {
	for _, lists := range [][2]reflect.Value{{a, b}, {b, a}} {
		for _, item := range lists[0].Seq2() {
			equal := false
			for _, other := range lists[1].Seq2() {
				equal = equal || reflect.DeepEqual(item.Interface(), other.Interface())
			}

			key, keyed := keyOf(item.Interface())
			if !keyed {
				key = item.String()
			}
			if !equal && !slices.Contains(keys, key) {
				keys = append(keys, key)
			}
		}
	}
	return keys
}
