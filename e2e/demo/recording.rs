//! Records commands in a terminal as an animated SVG image, for the README.

use std::fmt::{self, Write as _};
use std::io::{self, Write as _};
use std::num::NonZero;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;
use vt100::{Cell, Color, Parser, Screen};

/// The size of the terminal, in characters.
const COLUMNS: u16 = 96;
const ROWS: u16 = 22;
/// The size of one character and of the margin, in pixels. GitHub shows a README 840 pixels wide.
const CELL_WIDTH: f64 = 8.5;
const CELL_HEIGHT: f64 = 19.0;
const MARGIN: f64 = 12.0;
/// Time without output after which a redraw is complete.
const QUIET: Duration = Duration::from_millis(40);
/// However long a scene took, its output is shown in at most this many frames, followed by its
/// result.
const FRAMES_PER_SCENE: usize = 14;
const FRAME_TIME: Duration = Duration::from_millis(250);
/// Time to read a command before its output starts, which may scroll the command out of view.
const COMMAND_TIME: Duration = Duration::from_millis(2500);
const RESULT_TIME: Duration = Duration::from_secs(5);
/// The ANSI colors from black to white. Black is gray, to show on the dark background.
const PALETTE: [&str; 8] = [
    "#8b949e", "#ff7b72", "#7ee787", "#e3b341", "#79c0ff", "#d2a8ff", "#56d4dd", "#e6edf3",
];

/// Returns a shell command that runs this one in a terminal, with `script` of util-linux.
pub(crate) fn in_terminal(command: &str) -> String {
    format!("TERM=xterm script -qec 'stty cols {COLUMNS} rows {ROWS}; {command}' /dev/null")
}

/// Some commands on a screen that is empty at first.
pub(crate) struct Scene {
    terminal: Parser,
    frames: Vec<Frame>,
}

/// A screen of a scene.
enum Frame {
    /// A command has just been entered.
    Command(Screen),
    /// The command has printed something.
    Output(Screen),
}

impl Frame {
    fn screen(&self) -> &Screen {
        match self {
            Self::Command(screen) | Self::Output(screen) => screen,
        }
    }
}

impl Scene {
    pub(crate) fn new() -> Self {
        let size = |cells| NonZero::new(cells).unwrap_or(NonZero::<u16>::MIN);
        Self {
            terminal: Parser::new(size(ROWS), size(COLUMNS), 0),
            frames: Vec::new(),
        }
    }

    /// Adds a command, and copies its output to stdout until it ends.
    pub(crate) async fn record(
        &mut self,
        command: &str,
        mut output: impl AsyncRead + Unpin,
    ) -> io::Result<()> {
        self.terminal
            .process(format!("\x1b[34m$ {command}\x1b[m\r\n").as_bytes());
        self.frames
            .push(Frame::Command(self.terminal.screen().clone()));
        let mut buffer = vec![0; 8192];
        loop {
            let Ok(length) = timeout(QUIET, output.read(&mut buffer)).await else {
                let screen = self.terminal.screen();
                let last = self.frames.last().map(|frame| frame.screen().contents());
                if last != Some(screen.contents()) {
                    self.frames.push(Frame::Output(screen.clone()));
                }
                continue;
            };
            let bytes = &buffer[..length?];
            if bytes.is_empty() {
                return Ok(());
            }
            self.terminal.process(bytes);
            io::stdout().write_all(bytes)?;
        }
    }

    /// Returns the screens to show, each with its time: every command, an even sample of the
    /// output, and the result.
    fn time_lapse(&self) -> impl Iterator<Item = (&Screen, Duration)> {
        let part = |index: usize| index * FRAMES_PER_SCENE / self.frames.len();
        self.frames
            .iter()
            .enumerate()
            .filter_map(move |(index, frame)| match frame {
                Frame::Command(screen) => Some((screen, COMMAND_TIME)),
                Frame::Output(screen) => {
                    (part(index) != part(index + 1)).then_some((screen, FRAME_TIME))
                }
            })
            .chain([(self.terminal.screen(), RESULT_TIME)])
    }
}

/// Returns the image. The frames are side by side, and move past like a film.
pub(crate) fn svg(scenes: &[Scene]) -> Result<String, fmt::Error> {
    let width = f64::from(COLUMNS) * CELL_WIDTH + 2.0 * MARGIN;
    let height = f64::from(ROWS) * CELL_HEIGHT + 2.0 * MARGIN;
    let frames = || scenes.iter().flat_map(Scene::time_lapse);
    let total: Duration = frames().map(|(_, time)| time).sum();
    let mut film = String::new();
    let mut keyframes = String::new();
    let mut elapsed = Duration::ZERO;
    let mut offset = 0.0;
    for (index, (screen, time)) in (0_u32..).zip(frames()) {
        offset = f64::from(index) * width;
        let percent = elapsed.div_duration_f64(total) * 100.0;
        write!(
            keyframes,
            "{percent:.2}%{{transform:translateX(-{offset}px)}}"
        )?;
        writeln!(film, r#"<g transform="translate({offset})">"#)?;
        for row in 0..ROWS {
            write_row(&mut film, screen, row)?;
        }
        writeln!(film, "</g>")?;
        elapsed += time;
    }
    let seconds = total.as_secs_f64();
    // Without animations, the image shows the last frame.
    Ok(format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}"
 viewBox="0 0 {width} {height}" xml:space="preserve">
<!-- Generated by cargo xtask demo with the option "record". Do not edit. -->
<style>
text{{font:14px ui-monospace,Menlo,Consolas,"DejaVu Sans Mono",monospace;white-space:pre}}
#film{{transform:translateX(-{offset}px);animation:play {seconds:.1}s step-end infinite}}
@keyframes play{{{keyframes}}}
@media (prefers-reduced-motion){{#film{{animation:none}}}}
</style>
<rect width="100%" height="100%" rx="6" fill="#161b22"/>
<g id="film">
{film}</g>
</svg>
"##
    ))
}

fn write_row(svg: &mut String, screen: &Screen, row: u16) -> fmt::Result {
    let mut cells: Vec<&Cell> = (0..COLUMNS)
        .filter_map(|column| screen.cell(row, column))
        .collect();
    while cells
        .pop_if(|cell| cell.contents().trim().is_empty())
        .is_some()
    {}
    if cells.is_empty() {
        return Ok(());
    }
    let baseline = MARGIN + (f64::from(row) + 0.75) * CELL_HEIGHT;
    write!(svg, r#"<text x="{MARGIN}" y="{baseline}">"#)?;
    for run in cells.chunk_by(|left, right| color(left) == color(right)) {
        let text: String = run
            .iter()
            .map(|cell| match cell.contents() {
                "" => " ",
                "&" => "&amp;",
                "<" => "&lt;",
                other => other,
            })
            .collect();
        write!(svg, r#"<tspan fill="{}">{text}</tspan>"#, color(run[0]))?;
    }
    writeln!(svg, "</text>")
}

fn color(cell: &Cell) -> &'static str {
    let [gray, .., white] = PALETTE;
    match cell.fgcolor() {
        Color::Idx(index) => PALETTE[usize::from(index) % PALETTE.len()],
        _ if cell.dim() => gray,
        _ => white,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The output of the last command scrolls it out of view at once.
    #[tokio::test]
    async fn each_command_stays_long_enough_to_read() {
        let mut scene = Scene::new();
        scene.record("apply", &b"created\r\n"[..]).await.unwrap();
        for _ in 0..10 * FRAMES_PER_SCENE {
            let screen = scene.terminal.screen().clone();
            scene.frames.push(Frame::Output(screen));
        }
        let table = "row\r\n".repeat(2 * usize::from(ROWS));
        scene.record("repair", table.as_bytes()).await.unwrap();
        for command in ["$ apply", "$ repair"] {
            let time: Duration = scene
                .time_lapse()
                .filter(|(screen, _)| screen.contents().trim_end().ends_with(command))
                .map(|(_, time)| time)
                .sum();
            assert!(time >= Duration::from_secs(2), "{command}: {time:?}");
        }
        assert!(scene.time_lapse().count() <= FRAMES_PER_SCENE + 3);
    }

    #[tokio::test]
    async fn output_renders_as_in_terminal() {
        let long = "x".repeat(usize::from(COLUMNS) + 1);
        let output = format!("Running\r\x1b[2K\x1b[31m<none> & more\x1b[m\r\n{long}\r\n");
        let mut scene = Scene::new();
        scene.record("status", output.as_bytes()).await.unwrap();
        let image = svg(&[scene]).unwrap();
        assert!(image.contains(r##""#ff7b72">&lt;none> &amp; more<"##));
        assert!(
            image.contains(">x<") && !image.contains("Running"),
            "{image}"
        );
    }
}
