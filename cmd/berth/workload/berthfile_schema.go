package workload

import (
	"github.com/spf13/pflag"
)

// schema is a JSON Schema object.
type schema = map[string]any

// berthFileSchema returns the JSON schema for berth.yaml, which editors use for completion and validation. The file has
// three levels (the top level, the setup and each task), and the settings at each level come from command-line flags.
func berthFileSchema() schema {
	root := sharedLevel.schema(schema{
		setupKey: setupLevel.commandSchema("commands that install dependencies; the result is cached as an image"),
		commandKey: schema{
			"description": "with serve, the command that starts the server",
			"type":        []string{"string", "array"},
		},
		tasksKey: schema{
			"description": "named jobs to start with berth run NAME",
			"type":        "object",
			"additionalProperties": taskLevel.commandSchema(
				"a shell command, or a list of commands that stops at the first failure"),
		},
	})

	root["$schema"] = "http://json-schema.org/draft-07/schema#"
	root["title"] = berthFileName
	return root
}

// commandSchema returns a schema that accepts either a command, or an object with a command and this level's settings.
func (at level) commandSchema(description string) schema {
	command := schema{"description": description, "type": []string{"string", "array"}}
	object := at.schema(schema{commandKey: command, commandsKey: command})
	if at != setupLevel { // a setup needs no command if it has commands to run as root instead
		object["oneOf"] = []schema{{"required": []string{commandKey}}, {"required": []string{commandsKey}}}
	}
	return schema{"description": description, "anyOf": []schema{command, object}}
}

// schema returns the schema of an object that has this level's settings in addition to the given properties.
func (at level) schema(properties schema) schema {
	at.flags(&requestFlags{}).VisitAll(func(f *pflag.Flag) { properties[f.Name] = flagSchema(f) })
	return schema{"type": "object", "properties": properties, "additionalProperties": false}
}

// flagSchema returns the schema of the setting that corresponds to a flag.
func flagSchema(f *pflag.Flag) schema {
	_, description := pflag.UnquoteUsage(f)
	s := schema{"description": description, "type": []string{"string", "number", "array"}}

	choice, _ := f.Value.(interface{ Words() []string })
	switch {
	case f.Value.Type() == "bool":
		s["type"] = "boolean"
	case choice != nil && len(choice.Words()) > 0:
		s["type"] = "string"
		s["enum"] = choice.Words()
	case isList(f):
		s["type"] = []string{"string", "number", "array", "object"}
	}
	return s
}
