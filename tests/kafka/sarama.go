// Debian's Sarama with its defaults. Usage: sarama produce|batch|consume BROKERS TOPIC, with one record for each line.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/Shopify/sarama"
)

const retryBackoff = 250 * time.Millisecond

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Println(string(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}

func produce(client sarama.Client, topic string) error {
	producer, err := sarama.NewSyncProducerFromClient(client)
	for lines := bufio.NewScanner(os.Stdin); err == nil && lines.Scan(); {
		value := sarama.StringEncoder(lines.Text())
		_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Key: value, Value: value})
	}
	return err
}

// produceBatch sends all lines at once, with timestamps a second apart.
func produceBatch(client sarama.Client, topic string) error {
	producer, err := sarama.NewSyncProducerFromClient(client)
	if err != nil {
		return err
	}
	var messages []*sarama.ProducerMessage
	stamp := time.Now().Add(-time.Hour)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); stamp = stamp.Add(time.Second) {
		value := sarama.StringEncoder(lines.Text())
		messages = append(messages, &sarama.ProducerMessage{Topic: topic, Value: value, Timestamp: stamp})
	}
	return producer.SendMessages(messages)
}

// Sarama ends a session whenever its coordinator changes, and expects the application to begin the next.
func consume(client sarama.Client, topic string) error {
	group, err := sarama.NewConsumerGroupFromClient("readers", client)
	for err == nil {
		if cause := group.Consume(context.Background(), []string{topic}, printer{}); cause != nil {
			log.Print(cause)
			time.Sleep(retryBackoff)
		}
	}
	return err
}

func main() {
	mode, brokers, topic := os.Args[1], os.Args[2], os.Args[3]
	config := sarama.NewConfig()
	// The default is Kafka 0.8, which has neither groups nor record batches.
	config.Version = sarama.V2_1_0_0
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if mode == "batch" {
		config.Producer.Flush.Frequency = time.Second
	}
	client, err := sarama.NewClient(strings.Split(brokers, ","), config)
	if err == nil && mode == "produce" {
		err = produce(client, topic)
	} else if err == nil && mode == "batch" {
		err = produceBatch(client, topic)
	} else if err == nil {
		err = consume(client, topic)
	}
	if err != nil {
		log.Fatal(err)
	}
}
