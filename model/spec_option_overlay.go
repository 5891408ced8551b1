package model

import (
	"reflect"
	"slices"

	"berth/model/process"
)

// An instance's options come from several sources, called layers, such as the template and the request on top of it.
// A higher layer overrides only the options that it sets. In a layer, such as a Spec, an option that isn't set is nil
// or empty. Applying all the layers produces the final options, such as a RunSpec, where zero is an ordinary value.
//
// Merging uses reflection. layerTypes lists the structs that are merged field by field.

// Overlay copies the options that layer sets into dst, which is either a lower layer or the final options. Both
// arguments must point to structs with the same fields in the same order, such as *RunSpec and *Spec. Slices, maps and
// nested objects in dst are copied before they're changed, because they may be shared with the cluster state.
func Overlay(dst, layer any) {
	overlay(reflect.ValueOf(dst).Elem(), reflect.ValueOf(layer).Elem())
}

func overlay(dst, layer reflect.Value) {
	if spec, isSpec := layer.Addr().Interface().(*Spec); isSpec {
		removeReplaced(dst.Addr().Interface(), spec)
	}

	dstIsFinal := dst.Type() != layer.Type() // otherwise dst is a lower layer
	for i, option := range layerTypes[layer.Type()] {
		to := dst.Field(i)
		from := layer.Field(i)
		if isUnset(from) {
			continue
		}

		// A layer holds some options through pointers so that nil can mean unset, where the final options hold plain
		// values. So a pointer in from doesn't imply a pointer in to.
		bothPointers := from.Kind() == reflect.Pointer && to.Kind() == reflect.Pointer
		switch {
		case from.Kind() == reflect.Struct && layerTypes[from.Type()] != nil:
			// The field is a nested group of options.
			overlay(to, from)
		case bothPointers && layerTypes[from.Type().Elem()] != nil && !to.IsNil():
			// Both sides point to a nested object, such as a probe. Merge the two objects into a new one.
			merged := reflect.New(from.Type().Elem())
			merged.Elem().Set(to.Elem())
			overlay(merged.Elem(), from.Elem())
			to.Set(merged)
		case from.Kind() == reflect.Pointer && !bothPointers:
			// An optional value is going into the final options, such as an *int64 into an int64.
			setFinalOption(to, from.Elem(), option.Zero)
		case from.Kind() == reflect.String && dstIsFinal:
			// The string may be the word that resets the option, such as "any".
			setFinalOption(to, from, option.Zero)
		case from.Kind() == reflect.Slice && hasKeys(from.Type()):
			to.Set(mergeLists(to, from))
		case from.Kind() == reflect.Map:
			to.Set(mergeMaps(to, from))
		default:
			to.Set(from)
		}
	}
}

// keyed is the set of list item types that have a unique key. A higher layer adds its items to a list of these,
// replacing any that have the same key. All other lists are replaced as a whole.
type keyed interface {
	process.EnvVar | Port | SecretRef | ShareMount
}

// keyOf returns the item's key, or false if the item's type isn't keyed.
func keyOf(item any) (key string, ok bool) {
	switch v := item.(type) {
	case process.EnvVar:
		return v.Name, true
	case Port:
		return v.Name, true
	case SecretRef:
		return v.EnvName(), true
	case ShareMount:
		return v.Name, true
	}
	return "", false
}

// hasKeys reports whether the elements of a slice type are keyed.
func hasKeys(list reflect.Type) bool {
	_, ok := keyOf(reflect.Zero(list.Elem()).Interface())
	return ok
}

// isUnset reports whether a layer leaves an option unset, so that the value from the layer below applies.
func isUnset(v reflect.Value) bool {
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return v.IsZero()
}

// setFinalOption copies a layer's value into a final option. Since "" means unset in a layer, a layer resets a string
// option with a special word instead, such as "any". That word is zeroWord, and it becomes "" in the final options.
func setFinalOption(to, from reflect.Value, zeroWord string) {
	if from.Kind() == reflect.String && from.String() == zeroWord {
		from = reflect.Zero(from.Type())
	}
	to.Set(from)
}

// removeReplaced removes the options that conflict with layer from dst, which must be a *Spec or a *RunSpec. A new
// entrypoint clears the command. A secret and an environment variable with the same name replace each other.
func removeReplaced(dst any, layer *Spec) {
	var command *[]string
	var env *[]process.EnvVar
	var secrets *[]SecretRef
	switch spec := dst.(type) {
	case *Spec:
		command = &spec.Command
		env = &spec.Env
		secrets = &spec.Secrets
	case *RunSpec:
		command = &spec.Command
		env = &spec.Env
		secrets = &spec.Secrets
	}

	if len(layer.Entrypoint) > 0 {
		*command = nil
	}
	*env = withoutKeys(*env, layer.Secrets)
	*secrets = withoutKeys(*secrets, layer.Env)
}

// withoutKeys returns a copy of items, leaving out those that have the same key as one of others.
func withoutKeys[T, O keyed](items []T, others []O) []T {
	replaced := map[string]bool{}
	for _, other := range others {
		key, _ := keyOf(other)
		replaced[key] = true
	}
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool {
		key, _ := keyOf(item)
		return replaced[key]
	})
}

// mergeLists returns a new slice with the items from both lower and layer. An item in layer takes the position of the
// item with the same key. The order matters, because the first port serves the instance's web app.
//
// A port in layer that has no number is a special case: it only sets Publish on the existing port with the same name.
func mergeLists(lower, layer reflect.Value) reflect.Value {
	merged := reflect.MakeSlice(layer.Type(), 0, lower.Len()+layer.Len())
	merged = reflect.AppendSlice(merged, lower)

	// The lists in a request can be long, so use an index. Going backward makes the first of any duplicates win.
	indexByKey := map[string]int{}
	for i := lower.Len() - 1; i >= 0; i-- {
		key, _ := keyOf(lower.Index(i).Interface())
		indexByKey[key] = i
	}

	add := func(item reflect.Value) {
		key, _ := keyOf(item.Interface())
		index, exists := indexByKey[key]
		switch {
		case !exists:
			indexByKey[key] = merged.Len()
			merged = reflect.Append(merged, item)
		case isPortWithoutNumber(item):
			merged.Index(index).FieldByName("Publish").SetBool(true)
		default:
			merged.Index(index).Set(item)
		}
	}

	// Ports without a number go last, so that the ports that they refer to have been added by then.
	for _, item := range layer.Seq2() {
		if !isPortWithoutNumber(item) {
			add(item)
		}
	}
	for _, item := range layer.Seq2() {
		if isPortWithoutNumber(item) {
			add(item)
		}
	}
	return merged
}

func isPortWithoutNumber(item reflect.Value) bool {
	port, isPort := item.Interface().(Port)
	return isPort && port.Number == ""
}

// mergeMaps returns a new map with the entries from both lower and layer. If both have a key, layer's value wins.
func mergeMaps(lower, layer reflect.Value) reflect.Value {
	merged := reflect.MakeMap(layer.Type())
	for _, m := range []reflect.Value{lower, layer} {
		for key, value := range m.Seq2() {
			merged.SetMapIndex(key, value)
		}
	}
	return merged
}
