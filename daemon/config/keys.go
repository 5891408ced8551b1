package config

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Key is one key of Config with its names as key, flag and environment variable.
type Key struct {
	Path  string // such as node.cpu_milli
	help  string
	Value reflect.Value

	IsHidden, IsReloaded bool // the help doesn't list the key; SIGHUP reloads the key
}

func (k Key) Flag() string {
	return strings.NewReplacer(".", "-", "_", "-").Replace(k.Path)
}

func (k Key) Env() string {
	return "BERTH_" + strings.ToUpper(strings.ReplaceAll(k.Path, ".", "_"))
}

func (k Key) set(text string) (err error) {
	switch field := k.Value.Addr().Interface().(type) {
	case *string:
		*field = text
	case *[]string:
		*field = splitList(text)
	case *bool:
		if *field, err = strconv.ParseBool(text); err != nil {
			return fmt.Errorf("must be true or false (got %q)", text)
		}
	case *int64:
		if *field, err = strconv.ParseInt(text, 10, 64); err != nil {
			return fmt.Errorf("must be an integer (got %q)", text)
		}
	default:
		return fmt.Errorf("unsupported key type %s", k.Value.Type())
	}
	return nil
}

// String returns the value in the form that set accepts.
func (k Key) String() string {
	if list, ok := k.Value.Interface().([]string); ok {
		return strings.Join(list, ",")
	}
	return fmt.Sprint(k.Value)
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

// Keys returns all keys of c in the order of the struct, without the arrays of tables ([[registry]], [[share]]),
// which only the file can set.
func Keys(c *Config) []Key {
	return slices.DeleteFunc(AllKeys(c), Key.IsArrayOfTables)
}

func AllKeys(c *Config) []Key { return structKeys(reflect.ValueOf(c).Elem(), Key{}) }

func (k Key) IsArrayOfTables() bool {
	return k.Value.Kind() == reflect.Slice && k.Value.Type().Elem().Kind() == reflect.Struct
}

// describeType says how the file spells the value of a key; empty: no such key.
func describeType(path string) string {
	for _, k := range Keys(new(Config)) {
		if k.Path == path {
			return map[reflect.Kind]string{
				reflect.String: "a quoted string",
				reflect.Slice:  `a list, e.g. ["one", "two"]`,
				reflect.Bool:   "true or false (unquoted)",
				reflect.Int64:  "an integer (unquoted)",
			}[k.Value.Kind()]
		}
	}
	return ""
}

// ReloadMark ends the description of each key that SIGHUP reloads, also in the sample file.
const ReloadMark = "[reload]"

func (k Key) Description() string {
	if k.IsReloaded {
		return k.help + " " + ReloadMark
	}
	return k.help
}

// structKeys returns the keys of a table. The keys of a hidden table are hidden.
func structKeys(v reflect.Value, table Key) (keys []Key) {
	for f, value := range v.Fields() {
		k := Key{
			Path:       strings.TrimPrefix(table.Path+"."+f.Tag.Get("toml"), "."),
			help:       f.Tag.Get("help"),
			Value:      value,
			IsHidden:   table.IsHidden || f.Tag.Get("hidden") == "true",
			IsReloaded: f.Tag.Get("reload") == "true",
		}

		if f.Type.Kind() == reflect.Struct {
			keys = append(keys, structKeys(value, k)...)
		} else {
			keys = append(keys, k)
		}
	}
	return keys
}
