//! Borderless tables. On a narrow terminal, free text wraps, paths are cut at the front, and optional columns are
//! dropped.

use super::{Style, Tone, clean, one_line};
use comfy_table::{Attribute, Color, ColumnConstraint, ContentArrangement, presets};

/// The minimum width of a wrapped column. With less room, the terminal wraps the whole line instead.
const MIN_WIDTH: u16 = 16;
/// Spaces between columns.
const GAP: usize = 2;

#[derive(Clone, Copy, Debug)]
pub struct Column {
    title: &'static str,
    layout: Layout,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layout {
    Always,
    WideOnly,
    Optional,
    Text,
    Path,
}

impl Column {
    pub const fn new(title: &'static str) -> Self {
        Column::of(title, Layout::Always)
    }

    /// Shown with `-o wide` only.
    pub const fn wide(title: &'static str) -> Self {
        Column::of(title, Layout::WideOnly)
    }

    /// Shown with `-o wide`, or if the terminal is wide enough.
    pub const fn optional(title: &'static str) -> Self {
        Column::of(title, Layout::Optional)
    }

    /// Free text, which wraps on a narrow terminal.
    pub const fn text(title: &'static str) -> Self {
        Column::of(title, Layout::Text)
    }

    /// A path, which is cut at the front on a narrow terminal. At most one per table.
    pub const fn path(title: &'static str) -> Self {
        Column::of(title, Layout::Path)
    }

    const fn of(title: &'static str, layout: Layout) -> Self {
        Column { title, layout }
    }

    fn wraps(&self) -> bool {
        self.layout == Layout::Text
    }
}

/// A table cell. The constructor escapes the text, so that no table can forget to.
#[derive(Clone, Debug)]
pub struct Cell {
    text: String,
    tone: Tone,
}

impl Cell {
    pub fn new(tone: Tone, text: impl AsRef<str>) -> Self {
        let text = match text.as_ref() {
            lines if lines.contains('\n') => one_line(lines).into(),
            line => clean(line),
        };
        let text = if text.is_empty() { "-".into() } else { text };
        Cell {
            text: text.into_owned(),
            tone,
        }
    }

    /// The last characters that fit.
    fn tail(&self, room: usize) -> Cell {
        let length = self.text.chars().count();
        if length <= room {
            return self.clone();
        }
        let kept = self.text.chars().skip(length + 1 - room);
        Cell {
            text: std::iter::once('…').chain(kept).collect(),
            tone: self.tone,
        }
    }

    /// A state, in the color of that state.
    pub fn state(word: impl AsRef<str>) -> Self {
        Cell::new(Tone::of_state(word.as_ref()), word)
    }
}

impl<T: AsRef<str>> From<T> for Cell {
    fn from(text: T) -> Self {
        Cell::new(Tone::Plain, text)
    }
}

pub struct Table {
    columns: &'static [Column],
    rows: Vec<Vec<Cell>>,
}

impl Table {
    pub fn new(columns: &'static [Column]) -> Self {
        Table {
            columns,
            rows: Vec::new(),
        }
    }

    /// Adds a row with a cell for every column, including hidden ones.
    pub fn row<const N: usize>(&mut self, items: [Cell; N]) {
        debug_assert_eq!(N, self.columns.len());
        self.rows.push(items.into());
    }

    /// Renders the table, or `message` if it has no rows.
    pub fn render_or(&self, message: &str, style: &Style) -> String {
        match self.rows.is_empty() {
            true => format!("{message}\n"),
            false => self.render(style),
        }
    }

    /// Renders the table. Without rows, the result is empty.
    pub fn render(&self, style: &Style) -> String {
        if self.rows.is_empty() {
            return String::new();
        }
        let visible = self.visible(style);
        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING);
        table.force_no_tty();
        if style.color {
            table.enforce_styling();
        }
        let title = |&index: &usize| {
            let styled = comfy_table::Cell::new(self.columns[index].title);
            if style.color {
                styled.add_attribute(Attribute::Dim)
            } else {
                styled
            }
        };
        table.set_header(visible.iter().map(title));
        let room = self.path_width(&visible, style);
        for row in &self.rows {
            let cells = visible.iter().filter_map(|&index| {
                let item = row.get(index)?;
                let room = room.filter(|_| self.columns[index].layout == Layout::Path);
                Some(match room {
                    Some(room) => styled(&item.tail(room)),
                    None => styled(item),
                })
            });
            table.add_row(cells);
        }
        self.arrange(&mut table, &visible, style);
        let mut out = String::new();
        for line in table.lines() {
            out.push_str(line.trim_end());
            out.push('\n');
        }
        out
    }

    fn visible(&self, style: &Style) -> Vec<usize> {
        let of = |optional: bool| {
            let shown = |index: &usize| match self.columns[*index].layout {
                Layout::Always | Layout::Text | Layout::Path => true,
                Layout::WideOnly => style.wide,
                Layout::Optional => optional,
            };
            (0..self.columns.len()).filter(shown).collect::<Vec<_>>()
        };
        let all = of(true);
        let fits = style
            .width
            .is_none_or(|width| self.min_width(&all) <= usize::from(width));
        if style.wide || fits { all } else { of(false) }
    }

    /// The width that these columns need when text and paths shrink to their minimum.
    fn min_width(&self, visible: &[usize]) -> usize {
        let min_width = |&index: &usize| match self.columns[index].layout {
            Layout::Always | Layout::WideOnly | Layout::Optional => self.content_width(index),
            Layout::Text | Layout::Path => self.content_width(index).min(MIN_WIDTH.into()),
        };
        let widths: usize = visible.iter().map(|index| min_width(index) + GAP).sum();
        widths.saturating_sub(GAP)
    }

    /// The width of the widest cell, including the title.
    fn content_width(&self, index: usize) -> usize {
        let cells = self.rows.iter().filter_map(|row| row.get(index));
        let widest = cells.map(|item| item.text.chars().count()).max();
        widest
            .unwrap_or_default()
            .max(self.columns[index].title.len())
    }

    /// The width to which paths are cut, if any.
    fn path_width(&self, visible: &[usize], style: &Style) -> Option<usize> {
        let width = style.width.filter(|_| !style.wide)?;
        let path = |index: &&usize| self.columns[**index].layout == Layout::Path;
        let own = self.content_width(*visible.iter().find(path)?);
        let others = self
            .min_width(visible)
            .saturating_sub(own.min(MIN_WIDTH.into()));
        let room = usize::from(width).saturating_sub(others);
        (room >= MIN_WIDTH.into()).then_some(room)
    }

    fn arrange(&self, table: &mut comfy_table::Table, visible: &[usize], style: &Style) {
        let widths = table.column_max_content_widths();
        let fixed: u16 = visible
            .iter()
            .zip(&widths)
            .filter(|(index, _)| !self.columns[**index].wraps())
            .map(|(_, width)| width.saturating_add(2))
            .fold(0, u16::saturating_add);
        for (at, &index) in visible.iter().enumerate() {
            let Some(column) = table.column_mut(at) else {
                continue;
            };
            column.set_padding((0, 2));
            if !self.columns[index].wraps() {
                column.set_constraint(ColumnConstraint::ContentWidth);
            }
        }
        let room = style.width.map(|width| width.saturating_sub(fixed));
        let wraps = visible.iter().any(|&index| self.columns[index].wraps());
        match (style.width, room) {
            (Some(width), Some(room)) if wraps && room >= MIN_WIDTH => {
                // The padding of the last column may overflow, because it is trimmed.
                table.set_content_arrangement(ContentArrangement::Dynamic);
                table.set_width(width.saturating_add(2));
            }
            (Some(_), Some(_)) | (None, _) | (_, None) => {
                table.set_content_arrangement(ContentArrangement::Disabled);
            }
        }
    }
}

fn styled(item: &Cell) -> comfy_table::Cell {
    let styled = comfy_table::Cell::new(&item.text);
    match item.tone {
        Tone::Plain => styled,
        Tone::Good => styled.fg(Color::DarkGreen),
        Tone::Warn => styled.fg(Color::DarkYellow),
        Tone::Bad => styled.fg(Color::DarkRed),
        Tone::Dim => styled.add_attribute(Attribute::Dim),
        Tone::Strong => styled.add_attribute(Attribute::Bold),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: &[Column] = &[
        Column::new("NAME"),
        Column::wide("ID"),
        Column::text("DETAIL"),
    ];

    fn sample() -> Table {
        let mut table = Table::new(COLUMNS);
        table.row([
            "cp1".into(),
            "77".into(),
            "waits for the lock of cp2".into(),
        ]);
        table.row(["worker-2".into(), "".into(), "".into()]);
        table
    }

    fn style(width: Option<u16>, wide: bool) -> Style {
        Style {
            width,
            wide,
            ..Style::default()
        }
    }

    #[test]
    fn aligns_columns() {
        assert_eq!(
            sample().render(&style(None, false)),
            "NAME      DETAIL\n\
             cp1       waits for the lock of cp2\n\
             worker-2  -\n"
        );
        assert_eq!(
            sample().render(&style(None, true)),
            "NAME      ID  DETAIL\n\
             cp1       77  waits for the lock of cp2\n\
             worker-2  -   -\n"
        );
    }

    #[test]
    fn only_free_text_wraps() {
        assert_eq!(
            sample().render(&style(Some(28), false)),
            "NAME      DETAIL\n\
             cp1       waits for the lock\n\
             \u{20}         of cp2\n\
             worker-2  -\n"
        );
        assert_eq!(
            sample().render(&style(Some(20), false)),
            sample().render(&style(None, false))
        );
    }

    #[test]
    fn cuts_paths_and_drops_optional_columns() {
        const COLUMNS: &[Column] = &[
            Column::new("NODE"),
            Column::path("PLACE"),
            Column::optional("ISSUER"),
        ];
        let mut table = Table::new(COLUMNS);
        table.row([
            "cp1".into(),
            "/etc/kubernetes/pki/ca.crt".into(),
            "us".into(),
        ]);
        let whole = "NODE  PLACE                       ISSUER\n\
                     cp1   /etc/kubernetes/pki/ca.crt  us\n";
        assert_eq!(table.render(&style(None, false)), whole);
        assert_eq!(table.render(&style(Some(40), false)), whole);
        assert_eq!(
            table.render(&style(Some(35), false)),
            "NODE  PLACE                  ISSUER\n\
             cp1   …ubernetes/pki/ca.crt  us\n"
        );
        assert_eq!(
            table.render(&style(Some(28), false)),
            "NODE  PLACE\n\
             cp1   …kubernetes/pki/ca.crt\n"
        );
        assert_eq!(
            table.render(&style(Some(10), true)),
            whole,
            "-o wide shows everything"
        );
    }

    #[test]
    fn cells_are_cleaned_and_colored() {
        let mut table = Table::new(COLUMNS);
        table.row(["\x1b[2J".into(), "".into(), Cell::state("failed")]);
        let plain = table.render(&style(None, false));
        assert!(
            plain.contains("\\u{1b}[2J") && !plain.contains('\x1b'),
            "{plain}"
        );
        let mut colored = style(Some(80), false);
        colored.color = true;
        let text = table.render(&colored);
        assert!(
            text.contains("\x1b[38;5;1mfailed") || text.contains("\x1b[31mfailed"),
            "{text:?}"
        );
    }

    #[test]
    fn empty_table_renders_nothing() {
        assert_eq!(Table::new(COLUMNS).render(&style(None, false)), "");
    }
}
