package access

import (
	"html/template"
	"net/http"

	"berth/model"
)

// message is the content of a small HTML page that's shown to someone who opens an instance's URL.
type message struct {
	Title, Text string
	// Link, if set, is the URL of berth's web UI.
	Link string
	// Next, if set, is a path that the browser loads after a few seconds, or immediately if Text is empty.
	Next string
}

var messagePage = template.Must(template.New("").Parse(`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
{{with .Next}}<meta http-equiv="refresh" content="{{if $.Text}}3{{else}}0{{end}}; url={{.}}">{{end}}
<title>{{.Title}}</title>
<style>body { font: 16px/1.5 system-ui, sans-serif; max-width: 40em; margin: 15vh auto; padding: 0 1em; color-scheme: light dark }</style>
<h1>{{.Title}}</h1>
{{with .Text}}<p>{{.}}</p>{{end}}
{{with .Link}}<p><a href="{{.}}">Open berth</a></p>{{end}}
</html>
`))

func writePage(w http.ResponseWriter, status int, m message) {
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'self'")
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "no-referrer")
	w.WriteHeader(status)
	_ = messagePage.Execute(w, m) // fails only when the client is gone
}

// showsResponse reports whether a browser will display the response to r, such as after a click on a link or the
// submission of a form.
func showsResponse(r *http.Request) bool {
	return wantsPage(r) || r.Header.Get("Sec-Fetch-Mode") == "navigate"
}

// isBackgroundRequest reports whether r comes from a script on a web app's own page. A page that sends a key is an
// API client instead.
func isBackgroundRequest(r *http.Request) bool {
	fromPage := r.Header.Get("Sec-Fetch-Site") == "same-origin" && !isAPIKey(credential(r.Header))
	return fromPage && !showsResponse(r)
}

// writeText sends an error as plain text, for a web app's own scripts. They don't understand berth's JSON errors, and
// would show the raw JSON to the user.
func writeText(w http.ResponseWriter, status int, err error) {
	w.Header().Set("Cache-Control", "no-store")
	http.Error(w, model.ErrorOf(err).Message, status)
}

// refuseOnServicePath sends an error for a request below /services or /models.
func (g *Gate) refuseOnServicePath(w http.ResponseWriter, r *http.Request, err error) {
	if !showsResponse(r) {
		g.refuseAPIClient(w, r, err)
		return
	}

	m := message{Title: "Service unavailable", Text: model.ErrorOf(err).Message, Link: uiPath}
	if model.CodeOf(err) == model.CodeUnauthorized {
		m.Title = "This URL is for API clients"
		m.Text = "It requires an API key. To use the service in a browser, open it from its page in berth."
	}
	writePage(w, g.api.StatusOf(err), m)
}

// redirect sends a redirect that no cache may store.
func redirect(w http.ResponseWriter, r *http.Request, to string) {
	w.Header().Set("Cache-Control", "no-store")
	http.Redirect(w, r, to, http.StatusFound)
}
