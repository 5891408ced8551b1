// Package webproxy handles the environment variables that select a web proxy, such as HTTPS_PROXY and NO_PROXY.
//
// Programs disagree about their names. curl and apt read only the lowercase http_proxy, Go prefers the uppercase names,
// and Python prefers the lowercase ones. So both spellings of a variable must always have the same value.
package webproxy

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// NoProxy is the variable that lists the hosts to connect to directly.
const NoProxy = "NO_PROXY"

// URLVariables are the variables that hold a proxy's URL.
var URLVariables = []string{"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"}

// IsURLVariable reports whether name is one of URLVariables, in either case.
func IsURLVariable(name string) bool { return slices.Contains(URLVariables, strings.ToUpper(name)) }

// Merge returns the proxy variables, as NAME=value pairs, to set on top of an environment that's made of layers. Each
// layer is a list of such pairs that overrides the layers before it.
//
// A layer that sets one spelling of a proxy's variable overrides both. If any proxy is left after all layers, NO_PROXY
// lists the hosts from every layer's NO_PROXY, followed by directHosts.
func Merge(directHosts []string, layers ...[]string) []string {
	urls := map[string]string{}
	var hosts []string
	for _, layer := range layers {
		values := map[string]string{}
		for _, variable := range layer {
			name, value, _ := strings.Cut(variable, "=")
			values[name] = value
		}

		for _, upper := range URLVariables {
			override(urls, values, upper, strings.ToLower(upper))
			override(urls, values, strings.ToLower(upper), upper)
		}
		hosts = slices.Concat(hosts, splitHosts(values["no_proxy"]), splitHosts(values[NoProxy]))
	}

	var merged []string
	hasProxy := false
	for _, name := range slices.Sorted(maps.Keys(urls)) {
		merged = append(merged, name+"="+urls[name])
		if urls[name] != "" {
			hasProxy = true
		}
	}
	if !hasProxy {
		return merged
	}

	list := joinHosts(append(hosts, directHosts...))
	return append(merged, NoProxy+"="+list, "no_proxy="+list)
}

// override sets urls[name] to the layer's value. If the layer has only the other spelling, that value is used instead,
// but only to replace one from an earlier layer.
func override(urls, layer map[string]string, name, otherSpelling string) {
	if value, ok := layer[name]; ok {
		urls[name] = value
		return
	}

	_, wasSet := urls[name]
	if value, ok := layer[otherSpelling]; ok && wasSet {
		urls[name] = value
	}
}

func splitHosts(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

// joinHosts returns a value for NO_PROXY, without duplicates.
func joinHosts(hosts []string) string {
	// curl and Python understand "*" only as the whole value.
	if slices.Contains(hosts, "*") {
		return "*"
	}

	var unique []string
	for _, host := range hosts {
		// Only Go understands *.example.org, but everything understands .example.org.
		if domain, ok := strings.CutPrefix(host, "*."); ok {
			host = "." + domain
		}
		if host != "" && !slices.Contains(unique, host) {
			unique = append(unique, host)
		}
	}
	return strings.Join(unique, ",")
}

// Settings selects the proxies for HTTP and HTTPS. An empty URL means a direct connection.
type Settings struct {
	HTTP, HTTPS string
	NoProxy     string
}

// FromVariables returns the settings that a node's variables describe. If there is no variable for one protocol, it
// gets the proxy for all protocols, or else the other one's.
func FromVariables(variables map[string]string) Settings {
	firstSet := func(names ...string) string {
		for _, name := range names {
			upper, hasUpper := variables[name]
			lower, hasLower := variables[strings.ToLower(name)]
			if hasUpper || hasLower {
				return cmp.Or(upper, lower)
			}
		}
		return ""
	}

	return Settings{
		HTTP:    firstSet("HTTP_PROXY", "ALL_PROXY", "HTTPS_PROXY"),
		HTTPS:   firstSet("HTTPS_PROXY", "ALL_PROXY", "HTTP_PROXY"),
		NoProxy: joinHosts(splitHosts(variables[NoProxy] + "," + variables["no_proxy"])),
	}
}
