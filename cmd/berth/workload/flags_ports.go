package workload

import (
	"cmp"
	"fmt"
	"strings"

	"berth/internal/message"
	"berth/model"
)

// parsePortList parses the value of --ports, such as 8080,db:5432/tcp.
func parsePortList(text string) (ports []model.Port, err error) {
	for text := range strings.SplitSeq(text, ",") {
		port, err := parsePort(text)
		if err != nil {
			return nil, err
		}
		ports = append(ports, port)
	}
	return ports, nil
}

// parsePortReference parses a port, or just the name of a port that's defined elsewhere, such as in the template.
func parsePortReference(text string) (model.Port, error) {
	if strings.ContainsAny(text, ":/") || isPortNumber(text) {
		return parsePort(text)
	}
	return model.Port{Name: text}, nil
}

// parsePort parses [NAME:]NUMBER[/PROTOCOL]. NAME defaults to the number.
func parsePort(text string) (model.Port, error) {
	address, protocol, _ := strings.Cut(text, "/")
	name, number, hasName := strings.Cut(address, ":")
	if !hasName {
		number = name
	}

	port := model.Port{Name: name, Number: number, Protocol: strings.ToUpper(cmp.Or(protocol, "http"))}
	switch {
	case hasName && isPortNumber(name):
		return port, message.Errorf("%s: can't specify a node port (it's assigned automatically)", text).
			Advise("Use --ports %s. To reach it on a local port: `berth port-forward INSTANCE %s:%[1]s`", number, name)
	case !isPortNumber(number) || name == "":
		return port, fmt.Errorf("expected NUMBER or NAME:NUMBER, e.g. 8080, web:8080 or db:5432/tcp (got %q)", text)
	}
	return port, nil
}

func isPortNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }
