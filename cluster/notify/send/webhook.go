package send

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"berth/model"
)

// Webhooks follow the Standard Webhooks specification, so receivers can use its libraries to verify requests.

const signingSecretPrefix = "whsec_"

// NewSigningSecret returns a random 256-bit secret for signing a webhook's requests.
func NewSigningSecret() string {
	key := make([]byte, 32)
	rand.Read(key) // never fails, as documented
	return signingSecretPrefix + base64.StdEncoding.EncodeToString(key)
}

// sign returns the value of the Webhook-Signature header.
func sign(secret model.Secret, id, timestamp string, body []byte) (string, error) {
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret.Reveal(), signingSecretPrefix))
	if err != nil || len(key) == 0 {
		return "", failure("signing secret is corrupt. Add the notification target again")
	}

	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(id + "." + timestamp + "."))
	mac.Write(body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil)), nil
}

func (s *Sender) sendWebhook(ctx context.Context, u *url.URL, secret model.Secret, m Message) error {
	body, err := json.Marshal(m.Payload)
	if err != nil {
		return err
	}

	timestamp := strconv.FormatInt(time.Now().Unix(), 10)
	signature, err := sign(secret, m.ID, timestamp, body)
	if err != nil {
		return err
	}

	r, err := http.NewRequestWithContext(ctx, http.MethodPost, u.String(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header = http.Header{
		"Content-Type":      {"application/json"},
		"User-Agent":        {"berth"},
		"Webhook-Id":        {m.ID},
		"Webhook-Timestamp": {timestamp},
		"Webhook-Signature": {signature},
	}

	response, err := s.do(r)
	if err != nil {
		return err
	}
	_ = response.Body.Close() // the status has already confirmed delivery
	return nil
}
