//! Borderless tables. On a narrow terminal, free text wraps, paths are cut at the front, and optional columns are
//! dropped.

use super::{Style, Tone, clean, one_line};
use comfy_table::{Attribute, Color, ColumnConstraint, ContentArrangement, presets};

/// The minimum width of a wrapped column. With less room, the terminal wraps the whole line instead.
const MIN_WIDTH: u16 = 16;
/// Spaces between columns.
const GAP: usize = 2;

struct Column {
    title: &'static str,
    layout: Layout,
    cells: Vec<Cell>,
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
    /// The width of the widest cell, including the title.
    fn width(&self) -> usize {
        let cells = self.cells.iter().map(|cell| cell.text.chars().count());
        cells.fold(self.title.len(), usize::max)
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

pub struct Table<'a, T> {
    rows: Vec<&'a T>,
    columns: Vec<Column>,
}

impl<'a, T> Table<'a, T> {
    pub fn of(rows: impl IntoIterator<Item = &'a T>) -> Self {
        Table {
            rows: rows.into_iter().collect(),
            columns: Vec::new(),
        }
    }

    pub fn column<C: Into<Cell>>(self, title: &'static str, cell: impl Fn(&'a T) -> C) -> Self {
        self.with(Layout::Always, title, &|row| cell(row).into())
    }

    /// Shown with `-o wide` only.
    pub fn wide<C: Into<Cell>>(self, title: &'static str, cell: impl Fn(&'a T) -> C) -> Self {
        self.with(Layout::WideOnly, title, &|row| cell(row).into())
    }

    /// Shown with `-o wide`, or if the terminal is wide enough.
    pub fn optional<C: Into<Cell>>(self, title: &'static str, cell: impl Fn(&'a T) -> C) -> Self {
        self.with(Layout::Optional, title, &|row| cell(row).into())
    }

    /// Free text, which wraps on a narrow terminal.
    pub fn text<C: Into<Cell>>(self, title: &'static str, cell: impl Fn(&'a T) -> C) -> Self {
        self.with(Layout::Text, title, &|row| cell(row).into())
    }

    /// A path, which is cut at the front on a narrow terminal. At most one per table.
    pub fn path<C: Into<Cell>>(self, title: &'static str, cell: impl Fn(&'a T) -> C) -> Self {
        self.with(Layout::Path, title, &|row| cell(row).into())
    }

    fn with(mut self, layout: Layout, title: &'static str, cell: &dyn Fn(&'a T) -> Cell) -> Self {
        let cells = self.rows.iter().copied().map(cell).collect();
        self.columns.push(Column {
            title,
            layout,
            cells,
        });
        self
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
        let tone = if style.color { Tone::Dim } else { Tone::Plain };
        let title = |column: &&Column| styled(&Cell::new(tone, column.title));
        table.set_header(visible.iter().map(title));
        let room = path_width(&visible, style);
        for row in 0..self.rows.len() {
            let cells = visible.iter().map(|column| match room {
                Some(room) if column.layout == Layout::Path => {
                    styled(&column.cells[row].tail(room))
                }
                Some(_) | None => styled(&column.cells[row]),
            });
            table.add_row(cells);
        }
        arrange(&mut table, &visible, style);
        let mut out = String::new();
        for line in table.lines() {
            out.push_str(line.trim_end());
            out.push('\n');
        }
        out
    }

    fn visible(&self, style: &Style) -> Vec<&Column> {
        let of = |optional: bool| {
            let shown = |column: &&Column| match column.layout {
                Layout::Always | Layout::Text | Layout::Path => true,
                Layout::WideOnly => style.wide,
                Layout::Optional => optional,
            };
            self.columns.iter().filter(shown).collect::<Vec<_>>()
        };
        let all = of(true);
        let fits = style
            .width
            .is_none_or(|width| min_width(&all) <= usize::from(width));
        if style.wide || fits { all } else { of(false) }
    }
}

/// The width that these columns need when text and paths shrink to their minimum.
fn min_width(visible: &[&Column]) -> usize {
    let least = |column: &Column| match column.layout {
        Layout::Always | Layout::WideOnly | Layout::Optional => column.width(),
        Layout::Text | Layout::Path => column.width().min(MIN_WIDTH.into()),
    };
    let widths: usize = visible.iter().map(|column| least(column) + GAP).sum();
    widths.saturating_sub(GAP)
}

/// The width to which paths are cut, if any.
fn path_width(visible: &[&Column], style: &Style) -> Option<usize> {
    let width = style.width.filter(|_| !style.wide)?;
    let path = visible.iter().find(|one| one.layout == Layout::Path)?;
    let others = min_width(visible).saturating_sub(path.width().min(MIN_WIDTH.into()));
    let room = usize::from(width).saturating_sub(others);
    (room >= MIN_WIDTH.into()).then_some(room)
}

fn arrange(table: &mut comfy_table::Table, visible: &[&Column], style: &Style) {
    let widths = table.column_max_content_widths();
    let mut fixed = 0_u16;
    for ((drawn, column), width) in table.column_iter_mut().zip(visible).zip(widths) {
        drawn.set_padding((0, 2));
        if !column.wraps() {
            drawn.set_constraint(ColumnConstraint::ContentWidth);
            fixed = fixed.saturating_add(width).saturating_add(2);
        }
    }
    if let Some(width) = style.width
        && width.saturating_sub(fixed) >= MIN_WIDTH
        && visible.iter().any(|column| column.wraps())
    {
        // The padding of the last column may overflow, because it is trimmed.
        table.set_content_arrangement(ContentArrangement::Dynamic);
        table.set_width(width.saturating_add(2));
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

    type Row = [&'static str; 3];

    fn table(rows: &[Row]) -> Table<'_, Row> {
        Table::of(rows)
            .column("NAME", |row| row[0])
            .wide("ID", |row| row[1])
            .text("DETAIL", |row| Cell::state(row[2]))
    }

    fn sample() -> Table<'static, Row> {
        table(&[
            ["cp1", "77", "waits for the lock of cp2"],
            ["worker-2", "", ""],
        ])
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
        let table = Table::of(&["cp1"])
            .column("NODE", |name| name)
            .path("PLACE", |_| "/etc/kubernetes/pki/ca.crt")
            .optional("ISSUER", |_| "us");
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
        let table = table(&[["\x1b[2J", "", "failed"]]);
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
        assert_eq!(table(&[]).render(&style(None, false)), "");
    }
}
