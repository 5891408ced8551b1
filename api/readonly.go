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

	var stored, sent map[string]any
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	if err := json.Unmarshal(RequestOf(ctx).Body, &sent); err != nil {
		return err
	}

	for _, name := range names {
		value, ok := sent[name]
		if !ok {
			continue
		}

		// Sending a zero value for a property that isn't set doesn't count as a change.
		sentZero := value == nil || reflect.ValueOf(value).IsZero()
		if stored[name] == nil && sentZero {
			continue
		}

		if !reflect.DeepEqual(value, stored[name]) {
			return model.InvalidField(name, "can't be changed by this request (%s)", advice)
		}
	}
	return nil
}
