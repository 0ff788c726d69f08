//! The body of a webhook's request. Users choose names, and must not get markup or mentions into the operators' chat.

use headroom_allocator_service::config::WebhookFormat;
use headroom_proto::{json, v1::EventRecord};
use serde_json::{Value, json};

const EVENTS_PER_REQUEST: usize = 50;
/// Discord takes 2,000 characters, and the code block needs 8 of them.
const DISCORD_BYTES: usize = 1_992;
/// Teams takes 28 KB. Each line has its own element, and JSON may escape its characters.
const TEAMS_BYTES: usize = 3_000;

/// Returns how many of the first events it has: at least one, if there is any.
pub(super) fn of(format: WebhookFormat, events: &[EventRecord]) -> (usize, Value) {
    let events = &events[..events.len().min(EVENTS_PER_REQUEST)];
    let lines = events.iter().map(EventRecord::line);
    match format {
        WebhookFormat::Slack => {
            let lines: Vec<_> = lines.map(|line| for_slack(&line)).collect();
            let events: Value =
                events.iter().filter_map(|event| json::to_value(event, true).ok()).collect();
            (lines.len(), json!({ "text": lines.join("\n"), "mrkdwn": false, "events": events }))
        }
        WebhookFormat::Discord => {
            let lines = fitting(lines.map(|line| line.replace('`', "`\u{200b}")), DISCORD_BYTES);
            let content = format!("```\n{}\n```", lines.join("\n"));
            (lines.len(), json!({ "content": content, "allowed_mentions": { "parse": [] } }))
        }
        WebhookFormat::Teams => {
            // Unlike a TextBlock, a TextRun is not read as Markdown.
            let block = |text| json!({ "type": "RichTextBlock", "inlines": [{ "type": "TextRun", "text": text }] });
            let blocks: Vec<_> = fitting(lines, TEAMS_BYTES).into_iter().map(block).collect();
            let card = json!({ "type": "AdaptiveCard", "version": "1.2", "body": blocks });
            let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "content": card });
            (blocks.len(), json!({ "type": "message", "attachments": [attachment] }))
        }
    }
}

/// The first lines that fit with their line breaks. One that would not fit alone is shortened.
fn fitting(lines: impl Iterator<Item = String>, max_bytes: usize) -> Vec<String> {
    let fit = |free: &mut usize, mut line: String| {
        line.truncate(line.floor_char_boundary(max_bytes - 1));
        *free = free.checked_sub(line.len() + 1)?;
        Some(line)
    };
    lines.scan(max_bytes, fit).collect()
}

/// Slack wants entities. Other chats with its format follow Markdown, and a zero-width space keeps them from finding
/// `@all` and `[text](url)`.
fn for_slack(line: &str) -> String {
    let escaped = line.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    escaped.replace('@', "@\u{200b}").replace(']', "]\u{200b}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(name: &str) -> EventRecord {
        EventRecord { text: name.into(), name: name.into(), ..EventRecord::default() }
    }

    #[test]
    fn a_name_is_neither_a_mention_nor_a_link() {
        let name = "<!channel> @all [a](b) & c";
        let (_, body) = of(WebhookFormat::Slack, &[event(name)]);
        assert_eq!(body["text"], "&lt;!channel&gt; @\u{200b}all [a]\u{200b}(b) &amp; c");
        assert_eq!(body["events"][0]["name"], name);
        let (_, body) = of(WebhookFormat::Discord, &[event("``` @everyone")]);
        assert_eq!(body["content"].as_str().unwrap().matches("```").count(), 2);
        assert_eq!(body["allowed_mentions"]["parse"], json!([]));
        let (_, body) = of(WebhookFormat::Teams, &[event(name)]);
        assert_eq!(body["attachments"][0]["content"]["body"][0]["inlines"][0]["text"], name);
    }

    #[test]
    fn a_request_fits_its_receiver_and_counts_only_the_events_that_it_has() {
        for length in [1, 19, 60, 664, 1_991, 30_000] {
            for letter in ["a", "€", "\u{1}"] {
                let events = vec![event(&letter.repeat(length)); 60];
                let (count, body) = of(WebhookFormat::Discord, &events);
                let content = body["content"].as_str().unwrap();
                assert!(count > 0 && content.len() <= 2_000);
                assert_eq!(content.lines().count(), count + 2);
                let (count, body) = of(WebhookFormat::Teams, &events);
                assert!(count > 0 && body.to_string().len() <= 28_000);
            }
        }
    }
}
