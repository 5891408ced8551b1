package access

import (
	"html/template"
	"net/http"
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
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'")
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "no-referrer")
	w.WriteHeader(status)
	_ = messagePage.Execute(w, m) // fails only when the client is gone
}

// redirect sends a redirect that no cache may store.
func redirect(w http.ResponseWriter, r *http.Request, to string) {
	w.Header().Set("Cache-Control", "no-store")
	http.Redirect(w, r, to, http.StatusFound)
}
