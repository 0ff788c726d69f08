//! The colours of the live view.

use ratatui::style::{Color, Style};
use ratatui::text::Span;

use crate::render::bar::Amount;

/// Applies colours if they are enabled.
#[derive(Clone, Copy)]
pub(super) struct Palette {
    color: bool,
}

impl Palette {
    pub(super) fn new(color: bool) -> Self {
        Palette { color }
    }

    pub(super) fn fg(self, color: Color) -> Style {
        if self.color { Style::new().fg(color) } else { Style::new() }
    }

    pub(super) fn has_color(self) -> bool {
        self.color
    }

    pub(super) fn border(self, focused: bool) -> Style {
        if focused { self.fg(Color::Cyan) } else { self.fg(Color::DarkGray) }
    }
}

/// A bar of this width: used, reserved but idle, free.
pub(super) fn bar(amount: Amount, width: usize, paint: Palette) -> [Span<'static>; 3] {
    let [used, reserved, free] = amount.bar(width);
    [
        Span::styled(used, paint.fg(Color::Green)),
        Span::styled(reserved, paint.fg(Color::Yellow)),
        Span::styled(free, paint.fg(Color::DarkGray)),
    ]
}
