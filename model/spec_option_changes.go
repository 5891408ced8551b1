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

// Change is a difference in one option between an existing instance (Has) and a request (Wants).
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
	for i, option := range layerTypes[layer] {
		a := have.Field(i)
		b := want.Field(i)
		if layerTypes[a.Type()] != nil {
			all = append(all, changes(a, b, layer.Field(i).Type)...)
			continue
		}

		bothUnset := isUnset(a) && isUnset(b)
		if option.Flag == "" || bothUnset || reflect.DeepEqual(a.Interface(), b.Interface()) {
			continue
		}

		if a.Kind() == reflect.Slice {
			for _, key := range changedKeys(a, b) {
				all = append(all, Change{Flag: option.Flag, Item: key})
			}
		} else {
			all = append(all, Change{Flag: option.Flag, Has: option.show(a), Wants: option.show(b)})
		}
	}
	return all
}

// ChangesTo returns the settings that differ between the instance and next, its proposed replacement.
func (i *Instance) ChangesTo(next *Instance) []Change {
	all := []Change{{Flag: "template", Has: i.Template.Name, Wants: next.Template.Name}}
	if i.Template.Name == next.Template.Name {
		for _, name := range slices.Sorted(maps.Keys(next.Template.Variables)) {
			old := i.Template.Variables[name]
			value := next.Template.Variables[name]
			// A new image is reported as a change of image, even if the template takes it from a variable.
			if value != old && value != next.Spec.Image {
				all = append(all, Change{Flag: "var", Item: name, Has: old, Wants: value})
			}
		}
	}

	// Normalize the GPU fractions, because both 0 and 1000 mean a whole GPU.
	have := i.Resources
	want := next.Resources
	have.GPUFraction = have.MilliPerGPU()
	want.GPUFraction = want.MilliPerGPU()

	all = slices.Concat(
		all,
		ChangesTo(&have, &want, &ResourceRequest{}),
		ChangesTo(&i.Spec, &next.Spec, &i.Spec),
		ChangesTo(&i.Policies, &next.Policies, &i.Policies),
		[]Change{
			{Flag: "restart", Has: i.DescribeRestart(), Wants: next.DescribeRestart()},
			{Flag: "upload", Has: path.Base(i.Spec.WorkDir), Wants: path.Base(next.Spec.WorkDir)},
			{Flag: "lifetime", Has: i.lifetime(), Wants: next.lifetime()},
			{Flag: "access web users", Has: strings.Join(i.WebUsers, ","), Wants: strings.Join(next.WebUsers, ",")},
			{Flag: "project", Has: i.Project, Wants: next.Project},
			{Flag: "description", Has: i.Description, Wants: next.Description},
		},
	)

	// Some settings were added above without comparing them, so drop the ones that are unchanged.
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

// changedKeys returns the keys of the items that were added, removed or modified between slices a and b. A key is what
// identifies an item, such as an environment variable's name. An item that has no key is used as its own key.
func changedKeys(a, b reflect.Value) (keys []string) {
	addMissing := func(items, others reflect.Value) {
		for _, item := range items.Seq2() {
			if containsDeepEqual(others, item) {
				continue
			}

			key, keyed := keyOf(item.Interface())
			if !keyed {
				key = item.String()
			}
			if !slices.Contains(keys, key) {
				keys = append(keys, key)
			}
		}
	}

	addMissing(a, b)
	addMissing(b, a)
	return keys
}

func containsDeepEqual(list, item reflect.Value) bool {
	for _, other := range list.Seq2() {
		if reflect.DeepEqual(item.Interface(), other.Interface()) {
			return true
		}
	}
	return false
}
