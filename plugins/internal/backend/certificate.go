package backend

import (
	"fmt"
	"slices"
	"strings"
)

// CertificateAdvice tells an operator what to do about a server's certificate that cannot be verified.
type CertificateAdvice struct {
	UnknownCA, WrongName string
}

// AdviceFor returns the advice for the keys of [TLSKeys].
func AdviceFor(prefix string) CertificateAdvice {
	return CertificateAdvice{
		UnknownCA: fmt.Sprintf("set %s.cacertfile to its CA, or %[1]s.verify = verify_none to skip the check", prefix),
		WrongName: fmt.Sprintf("set %s.server_name_indication to a name in it, or %[1]s.verify = verify_ca to check only its CA", prefix),
	}
}

// AddTo adds the advice to an error about the server's certificate, and returns any other error unchanged.
func (a CertificateAdvice) AddTo(err error) error {
	if err == nil {
		return nil
	}
	// Some drivers pass on only the text of a tls.CertificateVerificationError.
	_, cause, found := strings.Cut(err.Error(), "tls: failed to verify certificate: ")
	isAboutName := slices.ContainsFunc(nameErrors, func(text string) bool { return strings.Contains(cause, text) })
	if strings.Contains(err.Error(), "tls: either ServerName or InsecureSkipVerify") {
		cause, found, isAboutName = "a Unix socket has no host name", true, true
	}
	if !found {
		return err
	}
	advice := a.UnknownCA
	if isAboutName {
		advice = a.WrongName
	}
	// The cause comes last, because alerts shorten long errors.
	return certificateError{err, fmt.Sprintf("cannot verify the server's certificate (%s): %s", advice, cause)}
}

// nameErrors are the beginnings of the texts of x509.HostnameError.
var nameErrors = []string{
	"x509: certificate is valid for", "x509: certificate is not valid for any names", "x509: cannot validate certificate for",
	"x509: certificate relies on legacy Common Name",
}

type certificateError struct {
	error
	text string
}

func (e certificateError) Error() string { return e.text }
func (e certificateError) Unwrap() error { return e.error }
