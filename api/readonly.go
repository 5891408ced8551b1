package api

import (
	"context"
	"encoding/json"
	"reflect"

	"berth/model"
)

// RefuseChanges returns an error if the request body tries to change any of the named read-only properties of current.
// Read-only properties are normally ignored, so name the ones that a user might edit and expect to take effect. advice
// tells the user how to make the change instead.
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
