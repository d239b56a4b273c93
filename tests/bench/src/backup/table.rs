//! The figures of one case. Each is printed as soon as it is known.

use serde::Serialize;

#[derive(Default, Serialize)]
pub struct Table(Vec<Row>);

#[derive(Serialize)]
struct Row {
    figure: String,
    restic: Option<f64>,
    quorate: f64,
}

impl Table {
    pub fn compare(&mut self, figure: String, restic: f64, quorate: f64) {
        self.add(figure, Some(restic), quorate);
    }

    /// Adds a figure that restic does not have.
    pub fn note(&mut self, figure: String, quorate: f64) {
        self.add(figure, None, quorate);
    }

    fn add(&mut self, figure: String, restic: Option<f64>, quorate: f64) {
        if self.0.is_empty() {
            println!("{:44}{:>11}{:>11}{:>8}", "", "restic", "quorate", "ratio");
        }
        match restic {
            Some(restic) => {
                let ratio = quorate / restic;
                println!("{figure:44}{restic:11.3}{quorate:11.3}{ratio:8.2}");
            }
            None => println!("{figure:55}{quorate:11.3}"),
        }
        self.0.push(Row {
            figure,
            restic,
            quorate,
        });
    }
}
