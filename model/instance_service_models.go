package model

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"berth/gpu"
)

// ModelListPath is where OpenAI's API lists models.
const ModelListPath = "/v1/models"

// ModelDetails is what a service's server says about one of its models, such as vLLM's max_model_len.
type ModelDetails struct {
	Model string `json:"model" cbor:"1,keyasint" max:"model"` // one of RunSpec.Models
	// Fields is a JSON object. It comes from a container, so read it with DecodeModelFields.
	Fields string `json:"fields" cbor:"2,keyasint" max:"message"`
}

// RunModelDetails reports the details of a model that a run serves.
type RunModelDetails struct {
	Run     string       `json:"run" cbor:"1,keyasint"`
	Epoch   gpu.Epoch    `json:"epoch" cbor:"2,keyasint"`
	Details ModelDetails `json:"details" cbor:"3,keyasint"`
}

// withheldModelFields are the fields that berth drops from a server's description of a model. Most of them say what the
// model is called or whose it is. vLLM makes up a new "created" and "permission" for each response, which would look
// like a change.
var withheldModelFields = []string{"id", "name", "model", "aliases", "object", "owned_by", "created", "permission"}

// DecodeModelFields returns the fields of a JSON object that berth can pass on to clients. The result is never nil, and
// is empty if text isn't an object.
func DecodeModelFields(text string) map[string]json.RawMessage {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &fields); err != nil || fields == nil {
		return map[string]json.RawMessage{}
	}

	// Ignore case, because some clients would take "ID" for "id".
	maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool {
		return slices.ContainsFunc(withheldModelFields, func(withheld string) bool {
			return strings.EqualFold(name, withheld)
		})
	})
	return fields
}

// ParseModelList returns the details of each of the named models, given a server's response to ModelListPath. Other
// models in the response are ignored.
func ParseModelList(response []byte, names []string) ([]ModelDetails, error) {
	var list struct {
		Data []json.RawMessage `json:"data"`
	}
	if err := json.Unmarshal(response, &list); err != nil {
		return nil, err
	}

	byID := map[string]json.RawMessage{}
	for _, entry := range list.Data {
		var named struct {
			ID string `json:"id"`
		}
		if err := json.Unmarshal(entry, &named); err != nil {
			return nil, err
		}
		byID[named.ID] = entry
	}

	var details []ModelDetails
	for _, name := range names {
		entry := byID[name]
		if len(list.Data) == 1 {
			// llama-server lists its only model under a file's name, but answers to any name.
			entry = list.Data[0]
		}

		fields := DecodeModelFields(string(entry))
		details = append(details, ModelDetails{Model: name, Fields: encodeModelFields(fields)})
	}
	return details, nil
}

// encodeModelFields encodes as many fields as fit in a report, smallest first. That way a long chat template can't push
// out the context length.
func encodeModelFields(fields map[string]json.RawMessage) string {
	names := slices.Sorted(maps.Keys(fields))
	slices.SortStableFunc(names, func(a, b string) int {
		return cmp.Compare(len(a)+len(fields[a]), len(b)+len(fields[b]))
	})

	encoded := "{}"
	kept := map[string]json.RawMessage{}
	for _, name := range names {
		kept[name] = fields[name]
		longer, err := json.Marshal(kept)
		text := strings.ToValidUTF8(string(longer), "?") // the Raft log accepts only UTF-8
		if err != nil || len(text) > MaxReportText {
			break
		}
		encoded = text
	}
	return encoded
}

// ModelFields returns what the service's server last said about a model. The result is never nil.
func (i *Instance) ModelFields(name string) map[string]json.RawMessage {
	for _, details := range i.ModelDetails {
		if details.Model == name {
			return DecodeModelFields(details.Fields)
		}
	}
	return map[string]json.RawMessage{}
}
