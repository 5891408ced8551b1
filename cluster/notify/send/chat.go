package send

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/discord"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/googlechat"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/matrix"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/mattermost"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/rocketchat"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/slack"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/teams"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/telegram"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/zulip"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/gotify"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/ntfy"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"
)

// chatService is a service from the shoutrrr chat library that lets berth supply its HTTP client.
type chatService interface {
	types.Service
	types.HTTPClientSetter
}

// chat describes a supported chat service.
type chat struct {
	create func() chatService
	form   string // the expected URL format, shown in error messages
}

// chats lists the allowed services by URL scheme. A service must send every request through the HTTP client that berth
// supplies, because only that client blocks forbidden addresses, such as private networks. TestEveryChatUsesTheGuard
// checks this, and needs a sample URL for each service.
var chats = map[string]chat{
	"discord": {
		create: func() chatService { return &discord.Service{} },
		form:   "discord://TOKEN@WEBHOOK_ID",
	},
	"googlechat": {
		create: func() chatService { return &googlechat.Service{} },
		form:   "googlechat://chat.googleapis.com/v1/spaces/SPACE/messages?key=KEY&token=TOKEN",
	},
	"gotify": {
		create: func() chatService { return &gotify.Service{} },
		form:   "gotify://HOST/TOKEN",
	},
	"matrix": {
		create: func() chatService { return &matrix.Service{} },
		form:   "matrix://:ACCESS_TOKEN@HOST?rooms=ROOM",
	},
	"mattermost": {
		create: func() chatService { return &mattermost.Service{} },
		form:   "mattermost://HOST/TOKEN",
	},
	"ntfy": {
		create: func() chatService { return &ntfy.Service{} },
		form:   "ntfy://HOST/TOPIC",
	},
	"rocketchat": {
		create: func() chatService { return &rocketchat.Service{} },
		form:   "rocketchat://HOST/TOKEN_A/TOKEN_B",
	},
	"slack": {
		create: func() chatService { return &slack.Service{} },
		form:   "slack://hook:T…-B…-SECRET@webhook or https://hooks.slack.com/services/…",
	},
	"teams": {
		create: func() chatService { return &teams.Service{} },
		form:   "teams://?host=ESCAPED_URL_OF_THE_WORKFLOW",
	},
	"telegram": {
		create: func() chatService { return &telegram.Service{} },
		form:   "telegram://BOT_TOKEN@telegram?chats=CHAT",
	},
	"zulip": {
		create: func() chatService { return &zulip.Service{} },
		form:   "zulip://BOT_MAIL:KEY@HOST?stream=STREAM&topic=TOPIC",
	},
}

// These match the webhook URLs that Slack and Discord hand out.
var (
	slackWebhook   = regexp.MustCompile(`^https://hooks\.slack\.com/services/(\w+)/(\w+)/(\w+)$`)
	discordWebhook = regexp.MustCompile(`^https://discord(?:app)?\.com/api/webhooks/(\d+)/([\w-]+)$`)
)

// rewriteChatWebhook converts a Slack or Discord https:// webhook URL to a shoutrrr URL, because those chats don't
// understand berth's webhook payload. It returns other URLs unchanged.
func rewriteChatWebhook(text string) string {
	text = slackWebhook.ReplaceAllString(text, "slack://hook:$1-$2-$3@webhook")
	return discordWebhook.ReplaceAllString(text, "discord://$2@$1")
}

// httpClient adapts a function to shoutrrr's HTTP client interface.
type httpClient func(*http.Request) (*http.Response, error)

func (do httpClient) Do(r *http.Request) (*http.Response, error) { return do(r) }

// errRequestFailed hides the real error from a service, so that the service doesn't wait and retry by itself.
var errRequestFailed = errors.New("request failed")

// findChatEndpoint validates a chat URL and returns the HTTP URL that the service would contact first. To find that
// URL, it sends a message through an HTTP client that only records the request.
func findChatEndpoint(u *url.URL) (endpoint *url.URL, err error) {
	service, known := chats[u.Scheme]
	if !known {
		return nil, fmt.Errorf("must start with mailto:, smtp://, https:// (signed webhook), or %s://",
			strings.Join(slices.Sorted(maps.Keys(chats)), "://, "))
	}

	recordURL := func(r *http.Request) (*http.Response, error) {
		if endpoint == nil {
			endpoint = r.URL
		}
		return nil, errRequestFailed
	}
	_ = sendChat(u, Message{Title: "test", Text: "test"}, recordURL) // always fails

	// Reject a Matrix URL with a user and password, because every message would log in to the Matrix server again.
	matrixLogin := u.Scheme == "matrix" && u.User.Username() != ""
	if endpoint == nil || matrixLogin {
		return nil, fmt.Errorf("must be in the form %s", service.form)
	}
	return endpoint, nil
}

// maxChatRequests limits the requests for one message, since a URL can list many rooms.
const maxChatRequests = 20

// slackErrorCode matches the code at the end of a Slack error message, such as channel_not_found.
var slackErrorCode = regexp.MustCompile(`: ([a-z_]{1,40})$`)

// mention matches an @ at the start of a word. The @ in a name like anna@example.org isn't a mention.
var mention = regexp.MustCompile(`(^|[^a-zA-Z0-9])@+`)

// linkBreaker breaks the <...> and [text](url) syntax that chats use for links and mentions.
var linkBreaker = strings.NewReplacer("<", "‹", "](", "] (")

// withoutMarkup defuses mentions such as @all and <!channel>, and links that hide their destination. Parts of a
// message, such as user names, are chosen by people other than the recipient.
func withoutMarkup(text string) string {
	return mention.ReplaceAllString(linkBreaker.Replace(text), "${1}＠")
}

// sendChat sends m to the chat at u, making all HTTP requests through do.
func sendChat(u *url.URL, m Message, do httpClient) (err error) {
	defer func() {
		if recover() != nil { // a user's URL must not be able to crash the daemon
			err = errRequestFailed
		}
	}()

	// The service only ever sees errRequestFailed, so remember the real error here.
	var requestErr error
	requests := 0
	client := httpClient(func(r *http.Request) (*http.Response, error) {
		requests++
		if requests > maxChatRequests {
			requestErr = failure("too many recipients in the URL")
			return nil, errRequestFailed
		}

		response, err := do(r)
		if err != nil {
			if requestErr == nil {
				requestErr = err
			}
			return nil, errRequestFailed
		}
		return response, nil
	})

	// Set the client both before and after Initialize. Some services send requests in Initialize, and others replace
	// the client there.
	service := chats[u.Scheme].create()
	service.SetHTTPClient(client)
	err = service.Initialize(new(*u), nil)
	if err == nil {
		service.SetHTTPClient(client)
		err = service.Send(withoutMarkup(m.Title+"\n"+m.Text), &types.Params{})
	}

	if errors.Is(err, slack.ErrAPIResponseFailure) {
		if code := slackErrorCode.FindStringSubmatch(err.Error()); code != nil {
			return failure("Slack rejected the message: " + code[1])
		}
	}
	if requestErr != nil {
		return requestErr
	}
	return err
}
