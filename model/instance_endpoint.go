package model

import "strings"

// InstanceEndpoints lists the ways to connect to an instance, including the secrets needed to do so.
type InstanceEndpoints struct {
	Instance  string            `json:"instance" doc:"instance ID"`
	Name      string            `json:"name"`
	Status    Status            `json:"status"`
	Endpoints []Endpoint        `json:"endpoints" doc:"endpoints; empty unless the instance is running or is a service"`
	Secrets   map[string]string `json:"secrets" doc:"generated secrets and secrets used in URLs, keyed by variable name"`

	Service   *ServiceInfo `json:"service,omitempty" doc:"how to call the service, if the instance is one"`
	WebAccess WebAccess    `json:"web_access,omitempty" doc:"who can open the web apps besides the owner and workspace admins: members or public"`
}

// Endpoint is an address at which a running instance can be reached.
type Endpoint struct {
	Name      string `json:"name"`
	Protocol  string `json:"protocol,omitempty" enum:"HTTP,HTTPS,TCP,SSH"`
	Host      string `json:"host,omitempty" doc:"host to connect to; host and port are omitted if the port isn't published"`
	Port      int    `json:"port,omitempty"`
	URL       string `json:"url,omitempty" doc:"web app URL on a published port, including its secret"`
	Path      string `json:"path,omitempty" doc:"web app path, including its secret"`
	Command   string `json:"command,omitempty" doc:"command to log in, or to reach an unpublished port"`
	WebAppURL string `json:"web_app_url,omitempty" doc:"URL on the web app's dedicated hostname; contains no secret, so visitors must log in"`
}

// AccessInfo describes a published port of a running instance. The field names come from exalsius, another product
// whose API berth implements.
type AccessInfo struct {
	Type     string `json:"type" cbor:"1,keyasint" enum:"NODE_PORT"`
	Protocol string `json:"protocol,omitempty" cbor:"2,keyasint" enum:"HTTP,HTTPS,TCP,SSH"`
	Host     string `json:"host" cbor:"3,keyasint" max:"name"`
	Port     int    `json:"port" cbor:"4,keyasint"`
	Name     string `json:"name,omitempty" cbor:"5,keyasint,omitempty" max:"name"`
	Path     string `json:"path,omitempty" cbor:"6,keyasint,omitempty" max:"text" doc:"web app path without secrets, e.g. /lab"`
}

// PathWithoutSecrets returns a URL path without any ${name} variables, since they may stand for secrets. If the
// variables are all in the query string, it drops the query string. If the path itself contains one, it returns "".
func PathWithoutSecrets(path string) string {
	if strings.Contains(path, "${") {
		path, _, _ = strings.Cut(path, "?")
	}
	if strings.Contains(path, "${") {
		return ""
	}
	return path
}
