package autotls

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"golang.org/x/crypto/acme"
)

// placeRenewal places an order that names the certificate that it replaces (RFC 9773, section 5), which exempts it from
// the rate limits of Let's Encrypt. Package acme cannot send that field. It returns the URL of the order, or "" if the CA
// offers no renewal information and so must not get the field.
func (m *Manager) placeRenewal(ctx context.Context, client *acme.Client, old certificate) (string, error) {
	var directory struct{ NewNonce, NewOrder, RenewalInfo string }
	if _, err := m.getJSON(ctx, m.o.Directory, &directory); err != nil || directory.RenewalInfo == "" {
		return "", err
	}
	var identifiers []map[string]string
	for _, name := range m.o.Domains {
		identifiers = append(identifiers, map[string]string{"type": "dns", "value": name})
	}
	response, _, err := m.send(ctx, http.MethodHead, directory.NewNonce, nil)
	for attempt := 0; err == nil; attempt++ {
		header := map[string]any{"alg": "ES256", "kid": client.KID, "nonce": response.Header.Get("Replay-Nonce"), "url": directory.NewOrder}
		var request []byte
		if request, err = sign(client, header, map[string]any{"identifiers": identifiers, "replaces": old.renewalID()}); err != nil {
			break
		}
		var problem acme.Error
		if response, problem, err = m.send(ctx, http.MethodPost, directory.NewOrder, request); err != nil {
			break
		}
		if response.StatusCode == http.StatusCreated {
			return response.Header.Get("Location"), nil
		}
		if !isProblem(&problem, "badNonce") || attempt == maxNonceRetries {
			err = &problem
		}
	}
	return "", err
}

// send returns a response, whose body is closed, and the problem that the body describes, if any.
func (m *Manager) send(ctx context.Context, method, url string, body []byte) (*http.Response, acme.Error, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, acme.Error{}, err
	}
	request.Header.Set("User-Agent", "lacewing")
	request.Header.Set("Content-Type", "application/jose+json")
	response, err := m.client.Do(request)
	if err != nil {
		return nil, acme.Error{}, err
	}
	defer response.Body.Close()
	var problem struct{ Type, Detail string }
	_ = json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(&problem) // the status says enough without it
	return response, acme.Error{StatusCode: response.StatusCode, ProblemType: problem.Type, Detail: problem.Detail, Header: response.Header}, nil
}

// sign returns a JSON Web Signature by the account's key, in the flattened form (RFC 8555, section 6.2).
func sign(client *acme.Client, header, payload any) ([]byte, error) {
	key, ok := client.Key.(*ecdsa.PrivateKey)
	if !ok || key.Params().BitSize != 256 {
		return nil, fmt.Errorf("the account has a key of type %T", client.Key)
	}
	encode := base64.RawURLEncoding.EncodeToString
	protected, headerErr := json.Marshal(header)
	content, payloadErr := json.Marshal(payload)
	digest := sha256.Sum256([]byte(encode(protected) + "." + encode(content)))
	r, s, err := ecdsa.Sign(rand.Reader, key, digest[:])
	if err := errors.Join(headerErr, payloadErr, err); err != nil {
		return nil, err
	}
	signature := append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)
	return json.Marshal(map[string]string{"protected": encode(protected), "payload": encode(content), "signature": encode(signature)})
}
