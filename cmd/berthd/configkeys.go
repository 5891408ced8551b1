package main

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
)

// configKey is one key of Config with its names as key, flag and environment variable.
type configKey struct {
	path  string // such as node.cpu_milli
	help  string
	value reflect.Value
}

func (k configKey) flag() string {
	return strings.NewReplacer(".", "-", "_", "-").Replace(k.path)
}

func (k configKey) env() string {
	return "BERTH_" + strings.ToUpper(strings.ReplaceAll(k.path, ".", "_"))
}

func (k configKey) set(text string) (err error) {
	switch field := k.value.Addr().Interface().(type) {
	case *string:
		*field = text
	case *[]string:
		*field = splitList(text)
	case *bool:
		if *field, err = strconv.ParseBool(text); err != nil {
			return fmt.Errorf("%q is neither true nor false", text)
		}
	case *int64:
		if *field, err = strconv.ParseInt(text, 10, 64); err != nil {
			return fmt.Errorf("%q is not a whole number", text)
		}
	default:
		return fmt.Errorf("the key has the unsupported type %s", k.value.Type())
	}
	return nil
}

// String returns the value in the form that set accepts.
func (k configKey) String() string {
	if list, ok := k.value.Interface().([]string); ok {
		return strings.Join(list, ",")
	}
	return fmt.Sprint(k.value)
}

func splitList(text string) []string {
	var list []string
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			list = append(list, item)
		}
	}
	return list
}

// configKeys returns all keys of c in the order of the struct, without the arrays of tables ([[registry]], [[share]]),
// which only the file can set.
func configKeys(c *Config) []configKey { return structKeys(reflect.ValueOf(c).Elem(), "") }

func structKeys(v reflect.Value, prefix string) (keys []configKey) {
	for f, value := range v.Fields() {
		path := prefix + f.Tag.Get("toml")
		if f.Type.Kind() == reflect.Struct {
			keys = append(keys, structKeys(value, path+".")...)
		} else if f.Type.Kind() != reflect.Slice || f.Type.Elem().Kind() != reflect.Struct {
			keys = append(keys, configKey{path: path, help: f.Tag.Get("help"), value: value})
		}
	}
	return keys
}
