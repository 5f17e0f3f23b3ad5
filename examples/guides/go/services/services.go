// Package services stands in for the client libraries of other services. It prints instead of acting.
package services

import (
	"errors"
	"fmt"
	"strings"
	"sync"
)

// ErrRefused means that the service answered that it will not do this.
var ErrRefused = errors.New("refused")

// ErrUnavailable means that the service refused the connection, or asked to try later.
var ErrUnavailable = errors.New("try later")

var (
	deferred sync.Map
	errLost  = errors.New("the response was lost")
	mutex    sync.Mutex
	payments = map[string]string{}
)

// Charge makes one payment for each key, and returns its ID.
func Charge(card string, cents int, idempotencyKey string) (string, error) {
	if card == "expired" {
		return "", fmt.Errorf("%w: the card has expired", ErrRefused)
	}
	mutex.Lock()
	defer mutex.Unlock()
	if payments[idempotencyKey] == "" {
		payments[idempotencyKey] = fmt.Sprint("pay-", len(payments)+1)
		fmt.Println("charged", card, cents)
		if card == "flaky" {
			return "", errLost
		}
	}
	return payments[idempotencyKey], nil
}

// SendMail sends an email each time it is called.
func SendMail(to, subject string) error {
	if !strings.Contains(to, "@") {
		return fmt.Errorf("%w: invalid address", ErrRefused)
	}
	if _, seen := deferred.LoadOrStore(to, true); !seen && strings.HasPrefix(to, "busy") {
		return ErrUnavailable
	}
	fmt.Println("mailed", to, subject)
	if strings.HasPrefix(to, "flaky") {
		return errLost
	}
	return nil
}

// StartCheck begins an identity check, whose webhook will quote the reference.
func StartCheck(reference string) error {
	_, err := fmt.Println("checking", reference)
	return err
}

// Scan looks for malware.
func Scan(photo string) error {
	_, err := fmt.Println("scanned", photo)
	return err
}

// Resize returns the name of a smaller copy.
func Resize(photo string) (string, error) { return "small-" + photo, nil }
