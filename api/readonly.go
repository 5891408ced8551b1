package api

import (
	"context"
	"encoding/json"
	"reflect"

	"berth/model"
)

// RefuseChanges returns an error if the body of a request differs from the current object in one of the named read-only
// properties. The server ignores other read-only properties, but a user who edits a named property expects a change.
// advice tells the user how to make the change.
func RefuseChanges(ctx context.Context, current any, advice string, names ...string) error {
	text, err := json.Marshal(current)
	if err != nil {
		return err
	}

	var has, sent map[string]any
	if err := json.Unmarshal(text, &has); err != nil {
		return err
	}
	if err := json.Unmarshal(RequestOf(ctx).Body, &sent); err != nil {
		return err
	}

	for _, name := range names {
		value, isSent := sent[name]
		stillEmpty := has[name] == nil && (value == nil || reflect.ValueOf(value).IsZero())
		if isSent && !stillEmpty && !reflect.DeepEqual(value, has[name]) {
			return model.InvalidField(name, "can't be changed by this request (%s)", advice)
		}
	}
	return nil
}
